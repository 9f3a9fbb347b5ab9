// What the conformance suite does not cover: the errors, the options and the input of JavaScript.
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { ExpiredError, Revokd, RevokedError, Rows, UnknownError, verifyOnce } from 'revokd';
import { Revokd as Edge } from 'revokd/edge';
import { protectJwtService } from 'revokd/passport';
import { sign, withoutWaiting } from '../cluster.js';

// The clocks stand still, so that a slow machine changes no count of calls.
const frozen = Date.now();
performance.now = () => 0;
Date.now = () => frozen;

/** Starts a node that takes the verdict from the token's middle part. `refuse` may answer with a status and a body. */
async function setUp(t, refuse = () => undefined) {
  const [calls, log] = [[], []];
  const server = createServer(async (request, response) => {
    const body = await json(request);
    calls.push(body);
    const answers = body.tokens?.map(({ signed = 'a.active' }) => {
      const [verdict, cause] = signed.split('.')[1].split('-');
      return { verdict, cause, hint: 'a hint', keep_ms: 1000, slots: [1] };
    });
    const sync = { run: 'r', position: 1, changed: [], fresh_ms: 30_000, holds: true, answers };
    const done = { outcome: 'OUTCOME_REVOKED', notes: [{ kind: 'odd', message: 'a note' }] };
    const [status, answer] = refuse(body) ?? [200, request.url === '/v1/sync' ? sync : done];
    response.writeHead(status, { 'Revokd-After': `${calls.length}`.padEnd(100, 'x') }).end(JSON.stringify(answer));
  }).listen(0, '127.0.0.1');
  server.keepAliveTimeout = 0;
  await once(server, 'listening');
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${server.address().port}`;
  const revokd = new Revokd({ url, follower: false, maxLagMs: 2500, timeoutMs: 600_000, log: (l) => log.push(l) });
  return { revokd, calls, log, server, url };
}

test('allow rejects with an error that has its status, also from memory', async (t) => {
  const { revokd, log } = await setUp(t);
  for (let i = 0; i < 3; i++) {
    assert.equal(await revokd.allow('a.active.sig'), undefined);
    for (const [verdict, kind, status] of [
      ['revoked', RevokedError, 401],
      ['unknown-expired', ExpiredError, 401],
      ['unknown-lifetime', UnknownError, 503],
    ]) {
      await assert.rejects(revokd.allow(`a.${verdict}.sig`), (e) => e instanceof kind && e.status === status);
    }
  }
  assert.deepEqual(log, ['revokd: the token cannot be judged (lifetime): a hint']);
});

test('a retained token passes an adapter only on the word of a node that is up to date', async (t) => {
  for (const [freshMs, want] of [[30_000, 'accepted'], [0, 'UnknownError']]) {
    const answers = [{ verdict: 'expired', retained: true }];
    const { revokd } = await setUp(t, () => [200, { run: 'r', position: 1, changed: [], fresh_ms: freshMs, answers }]);
    const service = protectJwtService(withoutWaiting(revokd), { verifyAsync: async () => 'accepted' });
    assert.equal(await service.verifyAsync('a.b.sig').catch(({ name }) => name), want);
  }
});

test('no signature, and nothing that is not a token, reaches the node', async (t) => {
  const { revokd, calls } = await setUp(t);
  for (const token of [
    undefined,
    null,
    7,
    {},
    '',
    'opaque',
    'a.b',
    'a.b.c.d.e',
    'a".b.c',
    'a.b.' + 'c'.repeat(70_000),
  ]) {
    await assert.rejects(revokd.allow(token), UnknownError);
  }
  for (const claims of [undefined, 'a.b.c', [], { id: 2 ** 53 }, { act: [{ id: -1e21 }] }, { id: 1n }, { id: NaN }]) {
    await assert.rejects(revokd.allowClaims(claims), UnknownError);
  }
  await revokd.allow(' Bearer a.active.secret\r\n');
  assert.deepEqual(
    calls.map(({ tokens }) => tokens),
    [[{ signed: 'a.active' }]],
  );
});

test('concurrent checks share calls and connections', async (t) => {
  const { revokd, calls, server } = await setUp(t);
  let connections = 0;
  server.on('connection', () => connections++);
  await Promise.all(Array.from({ length: 50 }, () => revokd.allow('a.active.sig')));
  assert.equal(calls.length, 1);
  const wanted = Array.from({ length: 1016 }, (_, i) => (i % 3 ? 'active' : 'revoked'));
  const verdicts = await Promise.all(wanted.map((verdict, i) => revokd.check(`t${i}.${verdict}.sig`)));
  assert.deepEqual(
    verdicts.map(({ verdict }) => verdict),
    wanted,
  );
  assert.equal(calls.length, 1 + 11);
  assert.ok(connections <= 16);
});

test('a burst of checks makes 16 calls at a time, of 100 tokens each', async (t) => {
  const { revokd, calls, server } = await setUp(t);
  let connections = 0;
  server.on('connection', () => connections++);
  await Promise.all(Array.from({ length: 2000 }, (_, i) => revokd.allow(`t${i}.active.sig`)));
  assert.deepEqual(
    calls.map(({ tokens }) => tokens.length),
    Array(20).fill(100),
  );
  assert.equal(connections, 16);
});

test('the callbacks of one turn of the event loop share a call, and each keeps its async context', async (t) => {
  const { revokd, calls } = await setUp(t);
  const storage = new AsyncLocalStorage();
  const request = async (i) => {
    await new Promise(setImmediate);
    await revokd.allow(`t${i}.active.sig`);
    return storage.getStore();
  };
  assert.deepEqual(await Promise.all([1, 2, 3].map((i) => storage.run(i, request, i))), [1, 2, 3]);
  assert.equal(calls.length, 1);
});

test('a token for which a call is refused fails no other check', async (t) => {
  const bad = [400, { code: 'invalid_argument', message: 'bad' }];
  const { revokd } = await setUp(t, ({ tokens }) => (tokens.some((token) => token.key_id === 7) ? bad : undefined));
  const wanted = Array.from({ length: 40 }, (_, i) => (i === 30 ? 'unknown' : i % 3 ? 'active' : 'revoked'));
  const check = (verdict, i) => (i === 30 ? revokd.checkClaims({}, { keyId: 7 }) : revokd.check(`t${i}.${verdict}.s`));
  const verdicts = await Promise.all(wanted.map(check));
  assert.deepEqual(
    verdicts.map(({ verdict }) => verdict),
    wanted,
  );
  assert.equal(verdicts[30].cause, 'invalid_argument');
});

test('checks pass a proxy that takes only small requests', async (t) => {
  const { revokd } = await setUp(t, ({ tokens }) => (tokens.length > 3 ? [413, {}] : undefined));
  await Promise.all(Array.from({ length: 40 }, (_, i) => revokd.allow(`t${i}.active.sig`)));
});

test('large tokens stay within the limit of a request', async (t) => {
  const { revokd, calls } = await setUp(t);
  await Promise.all(Array.from({ length: 20 }, (_, i) => revokd.allowClaims({ i, name: '€'.repeat(60_000) })));
  assert.equal(calls.length, 5);
  for (const call of calls) assert.ok(Buffer.byteLength(JSON.stringify(call)) < 1 << 20);
});

test('a bad Revokd-After of one request does not stop the checks of others', async (t) => {
  const { revokd } = await setUp(t, ({ after }) => after && [400, { code: 'invalid_argument', message: 'bad' }]);
  for (const after of ['bad', 'x'.repeat(3000)]) {
    await assert.rejects(revokd.allow('a.active.sig', { after }), UnknownError);
    await revokd.allow(`a${after.length}.active.sig`);
  }
});

test('a connection that the node has closed meanwhile costs no check', async (t) => {
  const { revokd, server } = await setUp(t);
  await revokd.allow('a.active.sig');
  server.closeAllConnections();
  await revokd.allow('b.active.sig');
});

test('after a failover new tokens share a connection, but a balancer gets to choose again', async (t) => {
  let run = 'r';
  const sync = () => [200, { run, position: 1, changed: [], fresh_ms: 30_000, answers: [{ verdict: 'active' }] }];
  const [first, second] = [await setUp(t, sync), await setUp(t, sync)];
  const url = `${first.url},${second.url.slice('http://'.length)}`;
  const revokd = new Revokd({ url, follower: false, timeoutMs: 600_000 });
  await revokd.allow('a.b.sig');
  run = 'other';
  for (const [{ server }, wanted] of [
    [first, 2],
    [second, 1],
  ]) {
    let connections = 0;
    server.on('connection', () => connections++);
    for (let i = 0; i < 3; i++) await revokd.allow('a.b.sig');
    assert.equal(connections, wanted);
    server.close().closeAllConnections();
  }
});

test('checks rest if one node is stale and the others are silent', async () => {
  let calls = 0;
  const stale = { run: 'r', position: 1, changed: [], fresh_ms: 0, answers: [{ verdict: 'unknown', cause: 'stale' }] };
  const fetch = async (to, { body }) => {
    if (!to.includes(':1/')) return new Promise(() => {});
    if (body.includes('"tokens"')) calls++;
    return Response.json(stale);
  };
  const edge = new Edge({ url: 'http://127.0.0.1:1,127.0.0.1:2', fetch, log() {} });
  withoutWaiting(edge);
  for (let i = 0; i < 3; i++) await assert.rejects(edge.allow(`a${i}.b.sig`), UnknownError);
  assert.equal(calls, 1);
});

test('with a pending write, each silent call begins at another node', async () => {
  const ports = [];
  const done = () => Response.json({ outcome: 'OUTCOME_REVOKED' }, { headers: { 'Revokd-After': 'w' } });
  const fetch = async (to) => (to.endsWith('/sync') ? new Promise(() => ports.push(new URL(to).port)) : done());
  const edge = new Edge({ url: 'http://127.0.0.1:1,127.0.0.1:2', fetch, timeoutMs: 100 });
  await edge.revoke('a.b.c');
  const firsts = [];
  for (let i = 0; i < 3; i++) {
    await assert.rejects(edge.ready(0), UnknownError);
    firsts.push(ports.splice(0)[0]);
  }
  assert.match(firsts.join(), /^(1,2,1|2,1,2)$/);
});

test('writes say what was meant', async (t) => {
  const { revokd, calls, log } = await setUp(t);
  const keep = ['a.b.c', { session: 7 }, { jti: 'j' }];
  const receipt = await revokd.revokeUser(2n ** 60n, { issuer: '', keep, reason: 'password_changed', ack: 'all' });
  assert.deepEqual(calls, [
    {
      who: { user: '1152921504606846976', issuer: '' },
      keeps: [{ token: 'a.b.c' }, { session: '7' }, { jti: 'j' }],
      reason: 'REASON_PASSWORD_CHANGED',
      options: { ack: 'ACK_LEVEL_ALL' },
    },
  ]);
  assert.deepEqual([receipt.outcome, receipt.notes], ['revoked', [{ kind: 'odd', message: 'a note' }]]);
  assert.deepEqual(log, ['revokd: odd: a note']);
});

test('a write with a missing id or a misspelled option is not sent', async (t) => {
  const { revokd, calls } = await setUp(t);
  const methods = ['logout', 'logoutUser', 'revoke', 'revokeSession', 'revokeUser', 'blockUser', 'unblockUser'];
  for (const id of [undefined, null, '', 2 ** 53, 1.5, {}]) {
    for (const method of methods) {
      await assert.rejects(revokd[method](id), { name: 'WriteError', status: 400 });
    }
    await assert.rejects(revokd.revokeUser('ann', { keep: [id] }), { status: 400 });
  }
  await assert.rejects(revokd.revoke('a.b.c', { scop: 'session' }), /no option scop/);
  await assert.rejects(revokd.revoke('a.b.c', 'session'), /as an object/);
  assert.deepEqual(calls, []);
});

test('each reason of the API is sent, and a misspelled one stops no write', async (t) => {
  const proto = readFileSync(join(process.env.REVOKD_GUIDE, '../../../proto/revokd/v1/revokd.proto'));
  const known = [...proto.toString().matchAll(/^ {2}(REASON_\w+) = [1-9]/gm)].map(([, name]) => name);
  for (const method of ['logout', 'logoutUser', 'revoke', 'revokeUser']) {
    const { revokd, calls, log } = await setUp(t);
    for (const reason of [...known.map((name) => name.slice('REASON_'.length).toLowerCase()), 'pasword', 7]) {
      await revokd[method]('a.b.c', { reason });
    }
    assert.deepEqual(
      calls.filter((call) => !('run' in call)).map(({ reason }) => reason),
      [...known, undefined, undefined],
    );
    assert.match(log.join(), /PASWORD is left out/);
  }
});

test('a logout at an address that answers 404 fails, and is not taken for a bad token', async (t) => {
  for (const Variant of [Revokd, Edge]) {
    const { url, calls } = await setUp(t, () => [404, {}]);
    const revokd = new Variant({ url, timeoutMs: 600_000, log() {} });
    await assert.rejects(revokd.logout('a.b.c'), { status: 503, message: /status 404/ });
    assert.equal(calls.length, 1);
  }
});

test('a node that waits with a logout is not taken for silent, and no two nodes have it at once', async () => {
  const calls = [];
  const began = process.hrtime.bigint();
  const fetch = (to, { signal }) => {
    calls.push({ signal, aborted: calls.map((call) => call.signal.aborted), ns: process.hrtime.bigint() - began });
    return calls.length === 1 ? new Promise(() => {}) : Promise.resolve(Response.json({ outcome: 'OUTCOME_REVOKED' }));
  };
  await new Edge({ url: 'http://127.0.0.1:1,127.0.0.1:2', fetch, timeoutMs: 100 }).logoutEverywhere('a.b.c');
  assert.deepEqual(
    calls.map(({ aborted }) => aborted),
    [[], [true]],
  );
  assert.ok(calls[1].ns >= 2e9); // a slow machine only makes it later
});

test('a refusal has its kind and its confirmation, and is not repeated', async (t) => {
  const details = [{ debug: { kind: 'lockout' } }, { debug: { code: 'ABC' } }];
  const { revokd, calls } = await setUp(t, () => [400, { code: 'failed_precondition', message: 'why', details }]);
  await assert.rejects(revokd.revokeUser(1), { status: 503, kind: 'lockout', confirmation: 'ABC', message: /why/ });
  assert.equal(calls.length, 1);
});

test('a refusal is logged, because the user may have left', async (t) => {
  const details = [{ debug: { kind: 'signature' } }];
  const { revokd, log } = await setUp(t, () => [400, { code: 'invalid_argument', message: 'why', details }]);
  await assert.rejects(revokd.logout('a.b.c'));
  assert.match(log.join(), /a write was refused: signature/);
});

test('many writes in a row are all confirmed, in calls that a node reads', async (t) => {
  const { revokd, calls } = await setUp(t);
  const receipts = await Promise.all(Array.from({ length: 60 }, (_, i) => revokd.revokeUser(i)));
  await revokd.allow('a.active.sig');
  const sent = calls.map(({ after = [] }) => after.join());
  assert.ok(sent.every((text) => text.length <= 2048));
  for (const { after } of receipts) assert.ok(sent.some((text) => text.split(',').includes(after)));
  await revokd.allow('a.active.sig');
  assert.equal(revokd.status().hits, 1);
});

test('a renewal goes on to a node with a majority, and fails closed', async (t) => {
  const next = { sid: 's', gen: 1, auth_time: 2 };
  const cutOff = await setUp(t, ({ grace }) =>
    grace ? [503, { code: 'unavailable' }] : [200, { verdict: 'VERDICT_UNKNOWN', unknownCause: 'stale' }],
  );
  const well = await setUp(t, () => [200, { verdict: 'VERDICT_ACTIVE', outcome: 'ROTATION_REPEATED', next }]);
  const odd = await setUp(t, () => [200, { verdict: 'VERDICT_LATER', outcome: 'ROTATION_ROTATED' }]);
  const both = () => new Revokd({ url: `${cutOff.url},${well.url.slice('http://'.length)}`, timeoutMs: 600_000 });
  assert.deepEqual(await both().rotate('a.b.c', { graceMs: 300_000 }), next);
  await both().allowNow('a.b.c');
  assert.deepEqual(well.calls, [
    { token: 'a.b.c', grace: '300.000s' },
    { token: 'a.b.c', freshness: 'FRESHNESS_NOW' },
  ]);
  for (const { revokd } of [cutOff, odd]) {
    withoutWaiting(revokd);
    for (const method of ['rotate', 'allowNow']) await assert.rejects(revokd[method]('a.b.c'), UnknownError);
  }
  await assert.rejects(well.revokd.rotate('a.b.c', { grace: 5 }), /no option grace,/);
});

test('a grace period may be 400 days, and no more', async (t) => {
  const next = { sid: 's', gen: 1, auth_time: 2 };
  const { revokd, calls } = await setUp(t, () => [200, { outcome: 'ROTATION_REPEATED', next }]);
  const graceMs = 400 * 86_400_000;
  assert.deepEqual(await revokd.rotate('a.b.c', { graceMs }), next);
  await assert.rejects(revokd.rotate('a.b.c', { graceMs: graceMs + 1 }), RangeError);
  assert.deepEqual(calls, [{ token: 'a.b.c', grace: '34560000.000s' }]);
});

test('the edge variant calls back when a watched token is revoked, unless the watch has ended', async (t) => {
  const answers = [{ verdict: 'revoked' }];
  const revoked = [200, { run: 'r', position: 1, changed: [], fresh_ms: 30_000, answers }];
  const { url, calls } = await setUp(t, () => (calls.length > 2 ? revoked : undefined));
  const edge = new Edge({ url, maxLagMs: 0, timeoutMs: 600_000 });
  edge.onRevoked('a.revoked.sig', () => (answers.length = 0))();
  await new Promise((resolve) => edge.onRevoked('a.active.sig', resolve));
  assert.deepEqual([calls.length, answers.length], [3, 1]);
});

test('rows have limits, and need an active verdict', async (t) => {
  let [clock, verdict, reads] = [frozen, 'active', ''];
  t.mock.method(Date, 'now', () => clock);
  const client = { checkClaims: async () => ({ verdict }) };
  const load = (key) => ((reads += key), { row: key, claims: { api_key_id: key } });
  const rows = new Rows(client, load, { maxRows: 2, maxAgeMs: 10_000 });
  for (const key of 'abacba') assert.equal(await rows.get(key), key);
  clock += 10_000;
  await rows.get('a');
  verdict = 'unknown';
  await rows.get('a');
  assert.equal(reads, 'abcaaa');
  for (const claims of [undefined, {}, { iat: 1 }, { sub: null }, { sub: '' }, { sub: 2 ** 53 }]) {
    await assert.rejects(new Rows(client, () => ({ row: 1, claims })).get('key'), TypeError);
  }
});

test('rows are read at once in a young outage', async (t) => {
  // A check that waited would find the node back, and keep the first row.
  const { revokd, calls } = await setUp(t, () => (calls.length === 1 ? [503, {}] : undefined));
  let reads = 0;
  const rows = new Rows(revokd, (key) => ({ row: ++reads, claims: { api_key_id: key } }));
  assert.deepEqual([await rows.get('a'), await rows.get('a'), calls.length], [1, 2, 1]);
});

test('a closed client lets nothing pass', async (t) => {
  const { revokd } = await setUp(t);
  await revokd.allow('a.active.sig');
  revokd.close();
  await assert.rejects(revokd.allow('a.active.sig'), { message: /closed/, cause: /closed/ });
});

test('close waits for a running write, and refuses a new one', async (t) => {
  const { revokd, calls } = await setUp(t);
  let outcome;
  void revokd.logout('a.b.c').then((receipt) => ({ outcome } = receipt));
  const closed = revokd.close();
  await assert.rejects(revokd.logout('d.e.f'), /closed/);
  await closed;
  await new Promise(setImmediate);
  assert.deepEqual([outcome, calls.length], ['revoked', 1]);
});

test('ready waits for a fresh answer, or rejects with the cause', async (t) => {
  const stale = [200, { run: 'r', position: 1, changed: [], fresh_ms: 0 }];
  const { revokd, calls } = await setUp(t, () => (calls.length < 4 ? stale : undefined));
  await assert.rejects(revokd.ready(0), { name: 'UnknownError', message: /not ready/ });
  assert.equal(calls.length, 1);
  await revokd.ready(600_000);
  assert.equal(calls.length, 4);
  const silent = new Edge({ url: 'http://127.0.0.1:1', fetch: () => new Promise(() => {}) });
  await assert.rejects(silent.ready(20), /no node is ready/);
});

test('a refusal has no stack frames and no address, and a missing URL fails at the first use', async () => {
  const dead = new Edge({ url: 'http://127.0.0.1:1', fetch: () => Promise.reject(new Error('no')), log() {} });
  const error = await withoutWaiting(dead).allow('a.b.c').catch((error) => error);
  assert.equal(error.stack, 'UnknownError: the token cannot be judged (unanswered)');
  assert.match(error.cause, /127.0.0.1:1: no/);
  assert.match((await new Edge({ log() {} }).check('a.b.c')).message, /set the option url/);
});

test('a blocked event loop is no timeout', async (t) => {
  const stall = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1200);
  const { timeout } = await import(new URL('timers.js', import.meta.resolve('revokd')));
  let over = false;
  t.after(timeout(1000, () => (over = true)));
  stall();
  for (let turn = 0; turn < 3; turn++) await new Promise((resolve) => setTimeout(resolve, 15));
  assert.equal(over, false);
});

test('a survey moves to a healthy node, and stays there', async (t) => {
  const lagging = await setUp(t, () => [200, { run: 'l', position: 1, changed: [], fresh_ms: 9000, lagging: true }]);
  const [a, b] = [await setUp(t), await setUp(t)];
  const { Survey } = await import(new URL('survey.js', import.meta.resolve('revokd')));
  const url = `${lagging.url},${a.url.slice(7)},${b.url.slice(7)}`;
  const revokd = new Revokd({ url, follower: false, timeoutMs: 600_000, maxLagMs: 0 });
  const survey = new Survey(revokd.real, 600_000);
  for (let i = 0; i < 5; i++) {
    await survey.run();
    await revokd.allow('a.active.sig');
  }
  const checks = [lagging, a, b].map(({ calls }) => calls.filter(({ tokens }) => tokens).length);
  assert.match(checks.join(), /^0,(5,0|0,5)$/);
});

test('bad options are refused at once', () => {
  const url = 'http://127.0.0.1:1';
  assert.throws(() => new Revokd(url), /as an object/);
  assert.throws(() => new Revokd({ url, maxLag: 0 }), /no option maxLag,/);
  for (const maxLagMs of [NaN, -1, '5']) assert.throws(() => new Revokd({ url, maxLagMs }), RangeError);
  assert.throws(() => new Revokd({ url: '' }), /must begin/);
  assert.throws(() => verifyOnce(String, 300_001), RangeError);
});

for (const [variant, Class] of Object.entries({ revokd: Revokd, 'revokd/edge': Edge })) {
  test(`${variant}: the outage grace prolongs a verdict`, async (t) => {
    let elapsed = 0;
    t.mock.method(performance, 'now', () => elapsed);
    for (const [options, want] of [
      [{}, 'unknown'],
      [{ outageGraceMs: 600_000 }, 'active'],
    ]) {
      let down = false;
      const { url } = await setUp(t, () => (down ? [503, { code: 'unavailable' }] : undefined));
      const common = { url, timeoutMs: 600_000, log() {} };
      const revokd = withoutWaiting(new Class({ ...common, ...(Class === Revokd && { follower: false }), ...options }));
      await revokd.allow('a.active.sig');

      down = true;
      elapsed += 60_000;
      assert.equal((await revokd.check('a.active.sig')).verdict, want, JSON.stringify(options));
    }
  });

  test(`${variant}: a wrong outage grace is refused by its name`, async (t) => {
    const { url } = await setUp(t);
    for (const [options, error] of [
      [{ outageGraceMs: -1 }, /^RangeError: revokd: outageGraceMs must/],
      [{ graceMs: 5 }, /^TypeError: revokd: there is no option graceMs, only url, maxLagMs, outageGraceMs, /],
    ]) {
      assert.throws(() => new Class({ url, ...options }), error);
    }
    await assert.rejects(new Class({ url }).rotate('a.b.c', { outageGraceMs: 5000 }), /no option outageGraceMs/);
  });
}

test('verifyOnce ends with its time and with exp, and remembers no failure', async (t) => {
  let [clock, runs] = [frozen, 0];
  t.mock.method(Date, 'now', () => clock);
  const [long, brief] = [sign({}), sign({ exp: Math.floor(frozen / 1000) + 5 })];
  const verify = verifyOnce((token) => (runs++, [long, brief].includes(token) ? { roles: [] } : assert.fail()), 10_000);
  const runsFor = async (token) => {
    runs = 0;
    const claims = await verify(token).catch(() => ({ roles: [] }));
    assert.equal(claims.roles.push('changed'), 1);
    return runs;
  };
  const round = async () => [await runsFor(long), await runsFor(brief), await runsFor(long + 'x')];
  assert.deepEqual(await round(), [1, 1, 1]);
  assert.deepEqual(await round(), [0, 0, 1]);
  clock += 5000;
  assert.deepEqual(await round(), [0, 1, 1]);
  clock += 5000;
  assert.deepEqual(await round(), [1, 1, 1]);
});
