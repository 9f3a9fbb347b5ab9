// The hash and the bounds of the filter, and what it makes of bad answers. The conformance suite has its rules.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Revokd, verified } from 'revokd';
import { Revokd as Edge } from 'revokd/edge';
import { fakeRevokd } from 'revokd/testing';
import { sign, until, withoutWaiting } from '../cluster.js';

const part = (name) => import(new URL(name, import.meta.resolve('revokd')));
const { Hash } = await part('filter/hash.js');
const { Loader } = await part('filter/loader.js');
const { Stencil } = await part('filter/stencil.js');
const { Seen } = await part('filter/seen.js');
const { specimenOf } = await part('filter/specimen.js');

// The clocks move only when a test says so.
let clock = 0;
const began = Date.now();
performance.now = () => clock;
Date.now = () => began + clock;

/** The state of SipHash-2-4-128 with the key 00 to 0f. */
const STATE = '75647173616869748b666e656d7f616b6173676d61627f6b7b6c7e726e696b7b';
const ALWAYS = 2 ** 32 - 1;
const AT = { mono: 0, wall: 0 };

const tagOf = (parts, groups = [], signed = undefined) =>
  new Hash({ state: STATE, size: 0, parts, tag: 0 }).tag(groups, signed);
const encode = (text) => Buffer.from(text).toString('base64url');
const claimsOf = (jti) => ({ jti, iat: 1000, exp: 2000 });
const tokenOf = (jti, header = 'h') => `${header}.${encode(JSON.stringify(claimsOf(jti)))}.signature-${jti}`;
const userTag = (jti) => tagOf([1], ['', jti]) >>> 0;

function pageOf(data, more = {}) {
  const description = { id: 1, position: 0, size: data.length, bloom: data.length, reload_ms: 300_000 };
  return { ...description, offset: 0, data: data.toString('base64'), ...more };
}

function loaded(data = Buffer.alloc(8), more = {}) {
  const loader = new Loader();
  loader.take({ page: pageOf(data, more) }, AT);
  return loader;
}

/** Starts a node whose records are `revoked` ids, and a client. `edit` may change each answer. */
async function setUp(t, { edit = () => {}, leases = false, ...options } = {}) {
  const node = { revoked: [], asked: [], headers: [], log: [], down: false, edit, leases };
  const answerOf = ({ signed, payload }, wantsStencil) => {
    const { jti } = JSON.parse(payload ?? Buffer.from(signed.split('.')[1], 'base64url'));
    node.asked.push(jti);
    const stencil = {
      pattern: '\\x7b"jti":"([a-z0-9]+)","iat":([0-9]+),"exp":([0-9]+)\\x7d',
      ...{ issued: 2, end: 3, life: 1000, earliest: 0, latest: 2000, keep_ms: 300_000, tags: [] },
      hashes: [{ state: STATE, size: 0, parts: [1], tag: userTag(jti) }],
    };
    if (node.revoked.includes(jti)) return { verdict: 'revoked', keep_ms: 300_000, slots: [1] };
    return { verdict: 'active', keep_ms: 300_000, slots: [1], ...(wantsStencil && { stencil }) };
  };
  const server = createServer(async (request, response) => {
    const [body, header] = [await json(request), request.headers['revokd-filter']];
    const leased = node.leases && request.headers['revokd-lease'];
    if (leased) await sleep(2);
    if (node.down) return response.writeHead(502).end();
    node.headers.push(header);
    const [query, to] = [new URLSearchParams(header), node.revoked.length];
    const from = Number(query.get('position'));
    const added = node.revoked.slice(from).flatMap((jti) => [userTag(jti), ALWAYS]);
    const filter = header && {
      ...(query.has('position') && { from, to, added }),
      ...(query.has('offset') && { page: pageOf(Buffer.alloc(8)), more: true }),
    };
    const answers = body.tokens?.map((token, i) => answerOf(token, query.get('stencil') === String(i)));
    const changed = body.position < to ? [1] : [];
    const answer = { run: 'r', position: to, changed, fresh_ms: 30_000, holds: true, filter, answers };
    if (leased) answer.lease_ms = 2500;
    node.edit(answer, query);
    response.writeHead(200, { 'Revokd-After': 'a' }).end(JSON.stringify(answer));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');

  const url = `http://127.0.0.1:${server.address().port}`;
  const log = (line) => node.log.push(line);
  const settings = { url, filter: true, maxLagMs: 2500, timeoutMs: 600_000, log };
  const revokd = withoutWaiting(new Revokd({ ...settings, ...options }));
  t.after(() => (server.close().closeAllConnections(), revokd.close()));
  node.pass = (ms) => ((clock += ms), revokd.ready(0));
  return { revokd, node, url };
}

/** Is `setUp` with a filter that is on, and the stencil of the usual tokens unless `edit` spoils it. */
async function warm(t, options) {
  const { revokd, node } = await setUp(t, options);
  await revokd.allow(tokenOf('first'));
  await until('the filter', () => revokd.status().filter.state === 'on');
  node.asked.length = 0;
  return { revokd, node };
}

test('a tag is the start of the second half of SipHash-2-4-128', () => {
  assert.equal(tagOf([]) >>> 0, 0x1472f66d);
  assert.equal(tagOf(['00']) >>> 0, 0x11597634);
});

test('the parts of a hash add strings, integers and the hash of the token', () => {
  const hex = (text) => Buffer.from(text).toString('hex');
  const digest = createHash('sha256').update('a.b').digest('hex');
  const groups = ['', 'x'.repeat(300), '8999999999999999999'];
  assert.equal(tagOf(['ff', 1], groups), tagOf([`ff01012c${hex(groups[1])}`]));
  assert.equal(tagOf([-2], groups), tagOf(['0200087ce66c50e283ffff']));
  assert.equal(tagOf([0], groups, 'a.b'), tagOf([`010040${hex(digest)}`]));
  for (const parts of [[3], [-3], [-1], [0], Array(60).fill(1)]) assert.equal(tagOf(parts, groups), undefined);
});

test('only a short token in canonical base64url can fit a stencil', () => {
  assert.equal(specimenOf({ text: 'h.-_8' }).payload, '\xfb\xff');
  for (const payload of ['+_8', '-/8', '-_8=', '-_9', 'QQ==', 'QR', 'QUFBQ', 'QQ=Q', 'Q=QQQQ', 'Q'.repeat(8192)]) {
    assert.equal(specimenOf({ text: `h.${payload}` }), undefined, payload.slice(0, 8));
  }
});

test('payloads of every length are decoded, and each text has its own digest', () => {
  const digests = new Set();
  for (let i = 0; i < 20_000; i++) {
    const payload = createHash('sha512').update(`${i}`).digest().subarray(0, 8 + (i % 57));
    const specimen = specimenOf({ text: `h.${encode(payload)}` });
    assert.equal(specimen.payload, payload.toString('latin1'));
    digests.add(specimen.digest).add(specimenOf({ text: `h.${encode(`{"jti":${i}}`)}` }).digest);
  }
  assert.equal(digests.size, 40_000);
  for (const payload of ['QUF\u0142', 'QU\xc2']) assert.equal(specimenOf({ text: `h.${payload}` }), undefined);
});

test('new tokens and claims need no call, unless they are revoked or name a write', async (t) => {
  const { revokd, node } = await warm(t);
  for (const token of [tokenOf('a'), ` Bearer ${tokenOf('b')}\n`, verified(tokenOf('c'))]) await revokd.allow(token);
  assert.equal((await revokd.check(`${tokenOf('d')}!`)).cause, 'malformed');
  await node.pass(250);
  for (const jti of ['e', 'f']) await revokd.allowClaims(claimsOf(jti), { keyId: 'k' });
  await revokd.allowClaims(claimsOf('g'));
  await revokd.allow(tokenOf('h'), { after: 'a' });
  node.revoked.push('i');
  await node.pass(0);
  assert.equal((await revokd.check(tokenOf('i'))).verdict, 'revoked');

  assert.deepEqual(node.asked, ['e', 'g', 'h', 'i']);
  const { hits, filter } = revokd.status();
  const reason = 'some tokens fit no stencil';
  assert.deepEqual([hits, filter], [4, { state: 'on', reason, cleared: 4, unmatched: 2, stencils: 2, bytes: 48 }]);
});

test('a token with a usual header is cleared, unless any part of it is malformed', async (t) => {
  const { revokd, node } = await warm(t);
  await node.pass(250);
  for (const jti of ['a', 'b']) await revokd.allow(tokenOf(jti, 'eyJ'));
  const good = tokenOf('c', 'eyJ');
  const wide = good.replace(/\.e/, `.${String.fromCharCode(0x165)}`);
  for (const token of [`${good}!`, `${good}\u0141`, `${good}.more`, wide, good.replace('.', '. '), 'eyJ', 'eyJ..']) {
    assert.equal((await revokd.check(token)).cause, 'malformed');
  }
  for (const token of [`${good}=`, `${good}\n`]) await revokd.allow(token);
  assert.deepEqual(node.asked, ['a']);
});

test('a plain value fits up to its longest length wherever it is, and never with a backslash', () => {
  const value = '"([ !#-\\[\\]-~]{1,512})"';
  const json = { pattern: `x*${value},([0-9]+)`, issued: 0, end: 2, life: 0, earliest: 0, latest: 0, keep_ms: 0 };
  const read = (payload) => specimenOf({ text: `h.${encode(payload)}` });
  const stencil = new Stencil({ ...json, tags: [], hashes: [] }, read('"a",1'), 0, AT);
  for (let before = 0; before < 600; before++) {
    const fits = (text) => stencil.fit(read(`${'x'.repeat(before)}"${text}",1`)) !== undefined;
    const texts = ['a', 'a'.repeat(512), 'a'.repeat(513), '', 'a\\n', 'a"a', '\x7f', 'é'];
    assert.deepEqual(texts.map(fits), [true, true, ...Array(6).fill(false)], `after ${before} bytes`);
  }
});

test('a busy token is not cleared beyond its end or that of its stencil', async (t) => {
  for (const limit of [{ keep_ms: 500 }, { earliest: 1999 }]) {
    const edit = ({ answers }) => answers?.[0].stencil && Object.assign(answers[0].stencil, limit);
    const { revokd, node } = await warm(t, { edit });
    for (const ms of [0, 0, 0, 400, 0, limit.keep_ms ? 100 : 601]) {
      assert.deepEqual(node.asked, []);
      clock += ms;
      await revokd.allow(tokenOf('a'));
    }
    assert.deepEqual(node.asked, ['a']);
  }
});

test('a token that repeats is remembered within the memory, and still meets each new record', async (t) => {
  const { revokd, node } = await warm(t, { memory: 10_000 });
  for (let i = 0; i < 400; i++) await revokd.allow(tokenOf(`t${i >> 2}`));
  assert.deepEqual(node.asked, []);
  assert.ok(revokd.status().tokens > 5 && revokd.status().bytes <= 10_000);
  node.revoked.push('t99');
  await node.pass(0);
  assert.equal((await revokd.check(tokenOf('t99'))).verdict, 'revoked');
});

test('a revoked verdict wins over a filter that lacks its record, and a watch asks', async (t) => {
  const { revokd, node } = await warm(t);
  for (let i = 0; i < 3; i++) await revokd.allow(tokenOf('a'));
  node.edit = ({ answers }) => answers?.forEach((answer) => Object.assign(answer, { verdict: 'revoked', keep_ms: 1 }));
  await new Promise((resolve) => revokd.onRevoked(tokenOf('a'), resolve));
  await node.pass(1);
  assert.equal((await revokd.check(tokenOf('a'))).verdict, 'revoked');
});

test('in an outage new tokens pass as long as remembered ones', async (t) => {
  const { revokd, node } = await warm(t, { outageGraceMs: 600_000, timeoutMs: 60_000 });
  node.down = true;
  for (const [ms, verdict] of [
    [3000, 'active'],
    [30_000, 'active'],
    [30_001, 'active'],
    [566_998, 'active'],
    [1, 'unknown'],
  ]) {
    clock += ms;
    for (const jti of ['first', `t${ms}`]) assert.equal((await revokd.check(tokenOf(jti))).verdict, verdict, jti);
  }
});

test('the node sees one token of a stencil each minute, also beside odd tokens', async (t) => {
  const { revokd, node } = await warm(t);
  await node.pass(60_000);
  await revokd.allow(tokenOf('odd', 'other'));
  await Promise.all(['a', 'b'].map((jti) => revokd.allow(tokenOf(jti))));
  await node.pass(59_999);
  await revokd.allow(tokenOf('c'));
  assert.deepEqual([node.asked, revokd.status().filter.stencils], [['odd', 'a'], 2]);
});

test('a flood of odd tokens gets four stencils a second, then ever fewer, and pushes out no useful one', async (t) => {
  const { revokd, node } = await warm(t);
  await revokd.allow(tokenOf('a'));
  for (let i = 0; i < 100; i++) {
    clock += 125;
    await revokd.allow(tokenOf('odd', `h${i}`));
  }
  // 31 fill the table. Of the six on trial, that of h95 is the last.
  assert.equal(node.headers.filter((header) => /stencil/.test(header)).length, 1 + 31 + 6);
  assert.equal(revokd.status().filter.stencils, 2);
  assert.match(node.log.join('\n'), /^revokd: the filter clears few new tokens: tokens have more than 32 layouts.*$/);
  for (const [jti, header] of [['b'], ['c', 'h95'], ['d', 'h1']]) await revokd.allow(tokenOf(jti, header));
  assert.deepEqual(node.asked.slice(100), ['d']);
});

test('each reason is logged once if half of the new tokens need a call', async (t) => {
  const { revokd, node } = await warm(t);
  const long = (jti) => `h.${encode(JSON.stringify({ ...claimsOf(jti), iat: 1 }))}.signature`;
  for (let i = 0; i < 150; i++) await revokd.allow((i % 3 ? tokenOf : long)(`a${i}`));
  assert.deepEqual([/lifetime/.test(revokd.status().filter.reason), node.log], [true, []]);

  for (let i = 0; i < 150; i++) await revokd.allow(long(`b${i}`));
  assert.match(node.log.join('\n'), /^revokd: the filter clears few new tokens: .*lifetime.*$/);
});

test('a bad stencil is dropped, and its verdict counts', async (t) => {
  const { revokd, node } = await warm(t);
  const hash = { state: STATE, size: 0, parts: [1], tag: userTag('odd') };
  const hashes = [{ tag: 7 }, { state: '00' }, { size: 3 }, { parts: [4] }, { parts: ['0'] }, { parts: [1.5] }];
  for (const wrong of [
    ...[{ pattern: '(' }, { pattern: 'x)|(.*' }, { pattern: 'x' }, { pattern: 7 }, { end: 0 }, { end: 4 }],
    ...[{ issued: 1 }, { issued: -1 }, { life: '1' }, { keep_ms: null }, { tags: [2 ** 32] }, { hashes: null }],
    ...hashes.map((other) => ({ hashes: [{ ...hash, ...other }] })),
  ]) {
    clock += 250;
    node.edit = ({ answers }) => answers && Object.assign(answers[0].stencil, wrong);
    await revokd.allow(tokenOf('odd', `h${clock}`));
    const { state, stencils, reason } = revokd.status().filter;
    assert.deepEqual([state, stencils, /malformed/.test(reason)], ['on', 1, true], JSON.stringify(wrong));
  }

  clock += 250;
  node.edit = ({ answers }) => answers && Object.assign(answers[0], { stencil: undefined, no_stencil: 'it has act' });
  await revokd.allow(tokenOf('odd', 'last'));
  assert.equal(revokd.status().filter.reason, 'it has act');
});

for (const [state, filter, reason] of [
  ['unsupported', undefined, /Revokd-Filter/],
  ['unsupported', { page: {} }, /malformed/],
  ['role', { unavailable: 'role', message: 'be an app', retry_ms: 60_000 }, /be an app/],
  ['too_large', { page: pageOf(Buffer.alloc(8), { size: (64 << 20) + 8 }) }, /64 MiB/],
]) {
  test(`with the state ${state} (${reason.source}) the client asks, warns once and tries again later`, async (t) => {
    const { revokd, node } = await setUp(t, { edit: (answer) => (answer.filter = filter) });
    for (const jti of ['a', 'b', 'c']) await revokd.allow(tokenOf(jti));
    assert.deepEqual([node.asked, node.headers.filter(Boolean)], [['a', 'b', 'c'], ['stencil=0']]);
    assert.equal(revokd.status().filter.state, state);
    assert.match(revokd.status().filter.reason, reason);

    clock += 60_000;
    await revokd.allow(tokenOf('d'));
    assert.equal(node.log.length, 1);
    assert.match(node.log[0], reason);

    node.edit = () => {};
    clock += 60_000;
    await revokd.allow(tokenOf('e'));
    await until('the filter', () => revokd.status().filter.state === 'on');
  });
}

test('a malformed filter drops the table', () => {
  const unsorted = Buffer.from(Uint32Array.of(0, 2, 1, 5, 5).buffer);
  const pages = [{ bloom: 0 }, { bloom: 9 }, { bloom: 4 }, { size: 4, bloom: 4 }, { data: '' }, { data: 'AA*A' }];
  for (const filter of [
    ...[null, [], { page: 7 }, { from: -1 }, { from: 0, to: 1 }, { from: 0, to: 'x', added: [] }],
    ...[[1], [-1, 1], [1, 2 ** 32]].map((added) => ({ from: 0, to: 1, added })),
    ...[...pages, { id: null }, { reload_ms: -1 }].map((wrong) => ({ page: pageOf(Buffer.alloc(8), wrong) })),
    { page: pageOf(unsorted, { bloom: 4 }) },
  ]) {
    const loader = loaded();
    loader.take(filter, AT);
    assert.deepEqual([loader.table, loader.refusal?.state], [undefined, 'unsupported'], JSON.stringify(filter));
  }
});

test('a reload shrinks the table, and the old one serves until the last page', () => {
  const loader = loaded(Buffer.alloc(64, 0xff));
  const later = { mono: 300_000, wall: 0 };
  const half = (more) => loader.take({ page: pageOf(Buffer.alloc(4), { id: 2, size: 8, bloom: 8, ...more }) }, later);
  assert.deepEqual(loader.parameters(true, AT), ['position=0']);
  assert.deepEqual(loader.parameters(false, later), ['position=0']);
  for (const other of [{ id: 3, offset: 4 }, { offset: 2 }, { position: 1, offset: 4 }]) {
    half();
    half(other);
    assert.deepEqual(loader.parameters(true, later), ['position=0', 'offset=0']);
  }

  half();
  assert.deepEqual(loader.parameters(true, later), ['position=0', 'offset=4', 'id=2']);
  assert.deepEqual([loader.table.bytes, loader.table.passes(7, 0)], [64, false]);
  half({ offset: 4 });
  assert.deepEqual([loader.table.bytes, loader.table.passes(7, 0)], [8, true]);
});

test('added tags keep their highest floor, count only without a gap, and are bounded', () => {
  const loader = loaded();
  const { table } = loader;
  loader.take({ from: 0, to: 2, added: [7, 100, 8, ALWAYS] }, AT);
  loader.take({ from: 0, to: 1, added: [7, 50] }, AT);
  loader.take({ from: 3, to: 4, added: [] }, AT);
  loader.take({ from: 1 }, AT);
  assert.deepEqual([table.passes(7, 99), table.passes(7, 100), table.passes(8, 2 ** 33)], [false, true, false]);
  assert.deepEqual(loader.parameters(true, AT), ['position=2']);

  const many = (first) => Array.from({ length: 1 << 17 }, (_, i) => first + (i >> 1));
  loader.take({ from: 2, to: 3, added: many(0) }, AT);
  assert.deepEqual(loader.parameters(true, AT), ['position=3', 'offset=0']);
  loader.take({ from: 3, to: 4, added: many(1 << 16) }, AT);
  assert.deepEqual(loader.parameters(true, AT), ['offset=0']);
});

test('cutoffs are found however their tags are spread over values and pages, also twice', () => {
  const dense = Array.from({ length: 100 }, (_, i) => 3 * i);
  const spread = Array.from({ length: 1000 }, (_, i) => 4_000_000 * i + 7);
  for (const tags of [spread, [], [0], [ALWAYS], [1, 2, 2, 9], dense, dense.map((n) => ALWAYS - n).reverse()]) {
    const data = Buffer.from(Uint32Array.of(0, ...tags, ...tags.map(() => 50)).buffer);
    const loader = new Loader();
    for (let offset = 0; offset < data.length; offset += 3) {
      loader.take({ page: pageOf(data.subarray(offset, offset + 3), { size: data.length, bloom: 4, offset }) }, AT);
    }
    const { table } = loader;
    for (const tag of [...tags, 0, 4, 2 ** 31, ALWAYS - 1, ALWAYS]) {
      assert.deepEqual([table.passes(tag | 0, 49), table.passes(tag | 0, 50)], [!tags.includes(tag), true], `${tag}`);
    }
  }
});

test('with the setting false, or without a follower or Node.js, no call has the header', async (t) => {
  const { node, url } = await setUp(t);
  const options = { url, timeoutMs: 600_000, log: (line) => node.log.push(line) };
  for (const [revokd, state, reason] of [
    [new Revokd({ ...options, filter: false }), undefined, /^$/],
    [new Revokd({ ...options, follower: false }), undefined, /^$/],
    [new Edge(options), undefined, /^$/],
    [new Revokd({ ...options, filter: true, follower: false }), 'loading', /follower/],
    [new Edge({ ...options, filter: true }), 'unsupported', /edge/],
  ]) {
    for (const jti of ['a', 'b']) await revokd.allow(tokenOf(jti));
    assert.equal(revokd.status().filter?.state, state);
    assert.match(revokd.status().filter?.reason ?? '', reason);
    await revokd.close();
  }
  assert.deepEqual([node.headers.filter(Boolean), node.log.length], [[], 1]);
  assert.throws(() => new Revokd({ url, filter: 'false' }), TypeError);
});

test('the test double takes the setting in silence', async (t) => {
  const { revokd, node } = await warm(t);
  t.after(fakeRevokd(() => {}).restore);
  const token = sign({ sub: 'ann' });
  await revokd.allow(token);
  await revokd.revoke(token);
  assert.equal((await revokd.check(token)).verdict, 'revoked');
  assert.deepEqual([node.log, node.asked, revokd.status().filter.state], [[], [], 'unsupported']);
  assert.equal(new Revokd().status().filter, undefined);
});

let serial = 0;
const newToken = () => tokenOf(`n${++serial}`);
const allowNew = (revokd, count) => Promise.all(Array.from({ length: count }, () => revokd.allow(newToken())));
const downloads = (node) => node.headers.filter((header) => /offset=0/.test(header));

/** Is `setUp` without the setting, and with leases. `node.polls` resolves when the follower has seen the present. */
async function setUpAutomatic(t, options) {
  const { revokd, node } = await setUp(t, { filter: undefined, maxLagMs: undefined, leases: true, ...options });
  node.polls = (count = node.headers.length + 3) => until('polls', () => node.headers.length >= count);
  return { revokd, node };
}

/** Is `warm` for an automatic filter. */
async function warmAutomatic(t, options) {
  const { revokd, node } = await setUpAutomatic(t, options);
  await allowNew(revokd, 256);
  await until('the filter', () => revokd.status().filter?.state === 'on');
  await allowNew(revokd, 1);
  await node.polls();
  node.asked.length = node.headers.length = 0;
  return { revokd, node };
}

test('an automatic filter sends nothing and shows nothing until it has asked about 256 tokens', async (t) => {
  const { revokd, node } = await setUpAutomatic(t, { memory: 1 << 20 });
  await allowNew(revokd, 254);
  for (let i = 0; i < 5; i++) await revokd.allow(tokenOf('same')).then(() => node.polls());
  assert.deepEqual([node.headers.filter(Boolean), 'filter' in revokd.status()], [[], false]);

  await allowNew(revokd, 1);
  await until('the filter', () => revokd.status().filter?.state === 'on');
  assert.deepEqual(downloads(node), ['offset=0&calls=256&room=2097152']);
  await allowNew(revokd, 1);
  await allowNew(revokd, 10);
  assert.deepEqual([node.asked.length, revokd.status().filter.cleared], [257, 10]);
});

test('an automatic filter asks for a download only under a lease, and when it has what the node needs', async (t) => {
  const edit = (answer, query) => answer.filter && query.get('calls') < 300 && (answer.filter = { needs: 300 });
  const { revokd, node } = await setUpAutomatic(t, { edit, leases: false });
  await allowNew(revokd, 256);
  await node.polls();
  assert.deepEqual(downloads(node), []);

  node.leases = true;
  await until('the request', () => downloads(node).length > 0);
  await allowNew(revokd, 43);
  await node.polls();
  assert.deepEqual([node.headers.filter(Boolean).length, revokd.status().filter], [1, undefined]);
  await allowNew(revokd, 1);
  await until('the filter', () => revokd.status().filter?.state === 'on');
  assert.match(downloads(node).join(' '), /^offset=0&calls=256&\S+ offset=0&calls=300&\S+$/);
});

test('an automatic filter is reloaded only when it has cleared enough new tokens', async (t) => {
  const { revokd, node } = await warmAutomatic(t);
  clock += 300_000;
  await allowNew(revokd, 1); // It renews the stencil.
  await node.polls();
  for (let i = 0; i < 300; i++) await revokd.allow(tokenOf(`t${i % 255}`));
  await node.polls();
  assert.deepEqual([downloads(node), node.asked.length], [[], 1]);
  const reported = node.headers.map((header) => Number(new URLSearchParams(header).get('cleared')));
  assert.equal(
    reported.reduce((sum, count) => sum + count),
    300,
  );

  await allowNew(revokd, 1);
  await node.polls();
  assert.match(downloads(node).join(' '), /^position=0&cleared=1&offset=0&calls=256&room=\d+$/);
});

test('an automatic filter counts anew in an empty state', async (t) => {
  const { revokd, node } = await warmAutomatic(t);
  await allowNew(revokd, 300);
  node.edit = (answer) => (answer.run = 'restarted');
  clock += 2500;
  await until('the new state', () => !revokd.status().filter);
  await node.polls();
  await allowNew(revokd, 255);
  await node.polls();
  assert.deepEqual(downloads(node), []);
});

for (const [state, filter, reason] of [
  ['unsupported', undefined, /Revokd-Filter/],
  ['role', { unavailable: 'role', message: 'be an app', retry_ms: 60_000 }, /be an app/],
  ['too_large', { page: pageOf(Buffer.alloc(8), { size: (32 << 20) + 8 }) }, /option memory/],
]) {
  test(`an automatic filter takes the state ${state} in silence, and without a pause`, async (t) => {
    const edit = (answer) => answer.filter && (answer.filter = filter);
    const { revokd, node } = await setUpAutomatic(t, { edit });
    await allowNew(revokd, 256);
    await until('the refusal', () => revokd.status().filter?.state === state);
    await allowNew(revokd, 10);
    await node.polls();
    assert.match(revokd.status().filter.reason, reason);
    assert.deepEqual([node.log, node.headers.filter(Boolean).length], [[], 1]);
    // Only the refusal itself spares the follower its pause.
    const loader = new Loader(32 << 20);
    loader.take(filter, AT);
    assert.deepEqual([loader.more, revokd.real.checker.filter.more], [true, false]);
  });
}

test('an automatic filter that clears few tokens says why only in its status', async (t) => {
  const { revokd, node } = await warmAutomatic(t);
  const long = (jti) => `h.${encode(JSON.stringify({ ...claimsOf(jti), iat: 1 }))}.signature`;
  for (let i = 0; i < 150; i++) await revokd.allow(long(`a${i}`));
  assert.deepEqual([/lifetime/.test(revokd.status().filter.reason), node.log], [true, []]);
});

test('an automatic filter keeps the old table during a reload only if both fit its room', () => {
  for (const [size, bytes] of [
    [36, 64],
    [37, undefined],
  ]) {
    const loader = new Loader(100);
    loader.take({ page: pageOf(Buffer.alloc(64)) }, AT);
    loader.take({ page: pageOf(Buffer.alloc(4), { id: 2, size, bloom: size }) }, AT);
    assert.deepEqual([loader.table?.bytes, loader.parameters(true, AT, false).at(-1)], [bytes, 'id=2']);
  }
});

/** Lets the lease end while no node answers, and returns the verdicts about some tokens. */
async function inOutage(revokd, node, ms, tokens) {
  node.down = true;
  await until('the outage', () => revokd.real.outage.active);
  clock += ms;
  const verdicts = [];
  for (const token of tokens) verdicts.push((await revokd.check(token)).verdict);
  return verdicts;
}

for (const maxLagMs of [undefined, 20_000]) {
  test(`without a lease an automatic filter clears only tokens that it has seen, maxLagMs ${maxLagMs}`, async (t) => {
    const { revokd, node } = await warmAutomatic(t, { maxLagMs });
    const [once, often, revoked, fresh] = ['once', 'often', 'revoked', 'fresh'].map((jti) => tokenOf(jti));
    for (const token of [once, often, often, often, revoked]) await revokd.allow(token);
    node.revoked.push('revoked');
    await node.polls();
    assert.deepEqual(node.asked, []);

    // The last one has the tags of the first.
    const alike = `h.${encode(JSON.stringify({ ...claimsOf('once'), exp: 1999 }))}.signature`;
    const tokens = [once, often, revoked, fresh, fresh, alike];
    assert.deepEqual(await inOutage(revokd, node, 2500, tokens), ['active', 'active', ...Array(4).fill('unknown')]);
    assert.deepEqual(await inOutage(revokd, node, 27_500, [once, often]), ['unknown', 'unknown']);
  });
}

test('an automatic filter has seen a token for five minutes, across stencils and reloads', async (t) => {
  const { revokd, node } = await warmAutomatic(t);
  const [idle, busy] = [tokenOf('idle'), tokenOf('busy')];
  for (const token of [idle, busy]) await revokd.allow(token);
  await allowNew(revokd, 256);
  node.edit = ({ filter }) => filter?.from === 0 && !filter.page && (delete filter.to, (node.edit = () => {}));
  await until('the reload', () => downloads(node).length > 0);
  for (let i = 0; i < 5; i++) {
    clock += 58_000;
    await node.polls();
    await allowNew(revokd, 1);
    await revokd.allow(busy);
  }
  await node.polls();
  assert.ok(node.headers.some((header) => /stencil/.test(header)));
  assert.ok(!node.asked.includes('idle') && !node.asked.includes('busy'));

  assert.deepEqual(await inOutage(revokd, node, 9999, [idle, busy]), ['active', 'active']);
  assert.deepEqual(await inOutage(revokd, node, 1, [idle, busy]), ['unknown', 'active']);
});

for (const [layouts, outageGraceMs, ms] of [
  [40, 0, 0], // The lease has not yet ended.
  [40, 0, 2500],
  [40, 400_000, 400_000],
  [100, 0, 2500],
]) {
  test(`tokens in use outlast their evicted stencils, ${layouts} layouts, ${ms} ms into an outage`, async (t) => {
    const { revokd, node } = await warmAutomatic(t, { outageGraceMs });
    const used = [];
    for (let i = 0; i < layouts; i++) {
      clock += 250;
      if (i === 39) node.revoked.push('used0'); // Its stencil is evicted by now.
      await node.polls();
      await revokd.allow(tokenOf('example', `h${i}`));
      used.push(tokenOf(`used${i}`, `h${i}`));
      await revokd.allow(used[i]);
    }
    // No more stencils clear tokens than can be kept.
    assert.equal(revokd.status().filter.cleared, Math.min(layouts, 64));

    const verdicts = await inOutage(revokd, node, ms, [tokenOf('fresh', 'h1'), ...used]);
    assert.deepEqual(verdicts, ['unknown', 'unknown', ...Array(layouts - 1).fill('active')]);
  });
}

test('a stated filter learns a new layout although all its stencils are in use', async (t) => {
  const { revokd, node } = await warm(t);
  for (let i = 0; i < 70; i++) {
    await node.pass(250);
    await revokd.allow(tokenOf('example', `h${i}`));
    await revokd.allow(tokenOf(`used${i}`, `h${i}`));
  }
  assert.equal(revokd.status().filter.cleared, 70);
});

test('the outage grace extends the time of a seen token', async (t) => {
  const { revokd, node } = await warmAutomatic(t, { outageGraceMs: 400_000 });
  await revokd.allow(tokenOf('a'));
  assert.deepEqual(await inOutage(revokd, node, 400_000, [tokenOf('a'), tokenOf('b')]), ['active', 'unknown']);
});

test('seen tokens outlast as many others as the cache would hold, and then the oldest go', () => {
  const seen = new Seen(40_000);
  const digestOf = (i) => specimenOf({ text: `h.${encode(`${i}`)}` }).digest;
  for (let i = 0; i < 1000; i++) {
    assert.deepEqual([seen.add(digestOf(i), AT), seen.add(digestOf(i), AT)], [true, false]);
    assert.ok(seen.has(digestOf(Math.max(i - 99, 0)), AT, 0), `${i}`);
    assert.ok(!seen.has(digestOf(i - 202), AT, 0), `${i}`);
  }
  for (const at of [{ ...AT, mono: 300_000 }, { ...AT, wall: 300_000 }]) assert.ok(!seen.has(digestOf(999), at, 0));
});
