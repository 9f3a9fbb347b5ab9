// What travels for a verified token.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { Revokd, verified } from 'revokd/edge';
import { protect } from 'revokd/express';

const [token, refresh] = ['a.b.c', 'd.e.f'];
const refusal = (kind, field) =>
  Response.json({ code: 'invalid_argument', message: kind, details: [{ debug: { kind, field } }] }, { status: 400 });

/** Returns a client of scripted nodes. `calls` has all requests but those of /v1/sync. */
function setUp(answer = () => undefined) {
  const [calls, log] = [[], []];
  const fetch = async (url, { body, headers }) => {
    if (url.endsWith('/v1/sync')) {
      const answers = JSON.parse(body).tokens?.map(() => ({ verdict: 'active' }));
      return Response.json({ run: 'r', position: 1, changed: [], fresh_ms: 600_000, holds: true, answers });
    }
    calls.push({ url, body, deadline: headers['Revokd-Deadline'], ifKeyless: headers['Revokd-Verified-If-Keyless'] });
    const outcome = url.endsWith('Rotate') ? 'ROTATION_ROTATED' : 'OUTCOME_REVOKED';
    const next = { sid: 's', gen: 1, auth_time: 1 };
    return answer(calls.at(-1)) ?? Response.json({ outcome, verdict: 'VERDICT_ACTIVE', next });
  };
  const options = { url: 'http://127.0.0.1:1,127.0.0.1:2', fetch, timeoutMs: 600_000 };
  return { revokd: new Revokd({ ...options, log: (line) => log.push(line) }), calls, log };
}

// Each takes a client and the function that marks a token, and is followed by its statements.
const uses = [
  [(revokd, mark) => revokd.allowNow(mark(token)), ['verified']],
  [(revokd, mark) => revokd.rotate(mark(token)), ['verified']],
  [(revokd, mark) => revokd.logout(mark(token), { refreshToken: refresh }), ['verified']],
  [(revokd, mark) => revokd.logoutEverywhere(token, { refreshToken: mark(refresh) }), ['refreshTokenVerified']],
  [
    (revokd, mark) => revokd.logoutOtherDevices(mark(token), { refreshToken: mark(refresh) }),
    ['verified', 'refreshTokenVerified'],
  ],
  [(revokd, mark) => revokd.revoke(mark(token), { scope: 'session' }), ['verified']],
  [(revokd, mark) => revokd.revokeUser('ann', { keep: [refresh, mark(token), { session: 's' }] }), ['verified']],
];

test('a statement is for one token', async () => {
  const { revokd, calls, log } = setUp();
  for (const [use, want] of uses) {
    await use(revokd, createRequire(import.meta.url)('revokd').verified);
    await use(revokd, String);
    const [stated, plain, ...more] = calls.splice(0);
    assert.deepEqual(stated.body.match(/\w*verified(?=":true)/gi), want, String(use));
    assert.equal(stated.body.replace(/,"\w*verified":true/gi, ''), plain.body);
    assert.deepEqual([stated.url, more], [plain.url, []]);
  }
  assert.deepEqual(log, []);
});

test('the repeat of a late write has the statement', async () => {
  const late = () => new Response('{}', { status: 400, headers: { 'Revokd-Time': '5000000' } });
  const { revokd, calls } = setUp(({ deadline }) => (deadline === '0' ? late() : undefined));
  await revokd.logout(verified(token));
  const got = calls.map(({ body, deadline }) => [body.includes('verified'), deadline > 5_000_000]);
  assert.deepEqual(got, [[true, false], [true, true]]);
});

test('a refused request is not repeated without its statement', async () => {
  for (const method of ['logout', 'rotate', 'allowNow']) {
    const { revokd, calls } = setUp(() => refusal('malformed', 'body'));
    await assert.rejects(revokd[method](verified(token)), { kind: 'malformed' });
    assert.equal(calls.length, 1, method);
  }
});

test('the write that is kept for a repeat after a loss has the statement', async (t) => {
  const reused = Response.json({ outcome: 'ROTATION_REUSED', receipt: { after: 'x' } });
  const done = Response.json({ outcome: 'OUTCOME_REVOKED', receipt: { after: 'y' } });
  const { revokd } = setUp((call) => (call.url.endsWith('Rotate') ? reused : done));
  const wrote = t.mock.method(revokd.real.checker, 'wrote');
  await assert.rejects(revokd.rotate(verified(token)), { name: 'ReusedError' });
  await revokd.logout(verified(token));
  const kept = wrote.mock.calls.map((call) => JSON.parse(call.arguments[2]));
  assert.deepEqual(kept.map((body) => [body.token, body.verified]), [[token, true], [token, true]]);
});

test('no JSON is a statement, and a statement is no claims', async () => {
  const { revokd, calls } = setUp();
  const imitation = { token, verified: true, 'revokd.verified': token, 'Symbol(revokd.verified)': token };
  for (const parsed of [imitation, JSON.parse(JSON.stringify(verified(token))), [token]]) {
    for (const [use] of uses.slice(2)) await assert.rejects(use(revokd, () => parsed), { kind: 'missing' });
    assert.throws(() => verified(parsed), TypeError);
  }
  assert.deepEqual(calls, []);
  await assert.rejects(revokd.allowClaims(verified(token)), { kind: 'malformed' });
  await revokd.allow(verified(token));
  assert.equal((await revokd.check(verified(token))).verdict, 'active');
  revokd.onRevoked(verified(token), assert.fail)();
});

test('close waits for a logout by a request', async () => {
  const { revokd, calls } = setUp();
  const expressjwt = (params) => async (request, _, next) => {
    await params.isRevoked?.(request, {});
    setImmediate(() => ((request.auth = {}), next()));
  };
  const request = { headers: { authorization: `Bearer ${token}` } };
  await new Promise((next) => protect(revokd, expressjwt, {})(request, {}, next));
  await Promise.all([revokd.logout(request, { refreshToken: refresh }), revokd.close()]);
  assert.deepEqual(calls.map(({ ifKeyless }) => ifKeyless), ['token,refreshToken']);
});

test('a request that is checked again and again does not grow, and its logout still states the token', async () => {
  const { revokd, calls } = setUp();
  const expressjwt = (params) => async (request, _, next) => {
    await params.isRevoked?.(request, {});
    next();
  };
  const request = { headers: { authorization: `Bearer ${token}` } };
  const middleware = protect(revokd, expressjwt, {});
  for (let i = 0; i < 3; i++) await new Promise((next) => middleware(request, {}, next));
  assert.equal(request[Symbol.for('revokd.accepted')].length, 1);
  await revokd.logout(request);
  assert.deepEqual(calls.map(({ ifKeyless }) => ifKeyless), ['token']);
});
