// Leases: when memory counts, when a lease is released, and what an outage keeps.
import assert from 'node:assert/strict';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { test } from 'node:test';
import { Revokd } from 'revokd';
import { Revokd as Edge } from 'revokd/edge';
import { until, withoutWaiting } from '../cluster.js';
import { leasingNode } from '../leasing.js';

// The clocks move only when a test says so.
let clock = 0;
const began = Date.now();
performance.now = () => clock;
Date.now = () => began + clock;

const TOKEN = 'a.b.signature';

/** Starts nodes, and a client that has asked the first about TOKEN. */
async function setUp(t, count = 1, options = {}, Variant = Revokd) {
  const nodes = await Promise.all(Array.from({ length: count }, (_, i) => leasingNode(t, `run${i}`)));
  const url = `http://${nodes.map(({ address }) => address)}`;
  const revokd = withoutWaiting(new Variant({ url, timeoutMs: 600_000, log() {}, ...options }));
  t.after(() => revokd.close());
  await revokd.allow(TOKEN);
  const check = async (token = TOKEN) => (await revokd.check(token)).verdict;
  return { revokd, check, nodes, node: nodes[0] };
}

const released = (node, id) => until('the release', () => node.released.includes(id));

test('memory counts until the lease ends, and the answer to a check does not renew it', async (t) => {
  const { check, node } = await setUp(t);
  assert.match(await node.leased(), /^[0-9a-f]{16}$/);
  node.verdict = 'revoked';
  clock += 2499;
  assert.deepEqual([await check('other.b.sig'), await check()], ['revoked', 'active']);
  clock += 1;
  assert.equal(await check(), 'revoked');
});

test('with maxLagMs 0 the follower takes no lease, for which writes would wait in vain', async (t) => {
  const { revokd, node } = await setUp(t, 1, { maxLagMs: 0 });
  await until('two polls', () => revokd.status().calls >= 3);
  assert.deepEqual(node.polls, []);
});

test('polls have the name that the status shows, and each client has its own', async (t) => {
  const [first, second] = [await setUp(t), await setUp(t)];
  await first.node.leased();
  const { name } = first.revokd.status();
  assert.match(name, new RegExp(`^[\\w.-]{1,48}-${process.pid}-[0-9a-f]{4}$`));
  assert.deepEqual([...new Set(first.node.polls.map((poll) => poll.name))], [name]);
  const names = [second.revokd, new Revokd(), new Revokd()].map((revokd) => revokd.status().name);
  assert.ok(names.some((other) => other !== name));
});

test('after the first lease, polls say that the process has had one, also under a new id', async (t) => {
  const { revokd, node } = await setUp(t);
  const id = await node.leased();
  revokd.real.checker.lease.release();
  node.change();
  await until('another id', () => node.polls.at(-1).id !== id);
  const [first, ...later] = node.polls.map((poll) => poll.hadLease);
  assert.deepEqual([first, ...new Set(later)], [undefined, '1']);
});

test('a host name that is odd, long or not to be had still gives a name', (t) => {
  const hostname = t.mock.method(os, 'hostname');
  t.after(() => (hostname.mock.restore(), syncBuiltinESMExports()));
  syncBuiltinESMExports();
  for (const [read, want] of [
    [() => `a b\r\nü${'x'.repeat(60)}`, `a_b___${'x'.repeat(42)}`],
    [() => assert.fail('no permission'), 'unknown'],
  ]) {
    hostname.mock.mockImplementation(read);
    assert.equal(new Revokd().status().name.slice(0, -5), `${want}-${process.pid}`);
  }
});

test('a cached check reads each clock once', async (t) => {
  const { revokd, node } = await setUp(t);
  await node.leased();
  const clocks = [t.mock.method(performance, 'now'), t.mock.method(Date, 'now')];
  const allowed = revokd.allow(TOKEN);
  assert.deepEqual([...clocks.map(({ mock }) => mock.callCount()), revokd.status().hits], [1, 1, 1]);
  await allowed;
});

for (const [name, Variant, options] of [
  ['without a follower', Revokd, { follower: false }],
  ['at the edge', Edge, {}],
]) {
  test(`${name}, each check asks unless maxLagMs is stated, and memory serves an outage`, async (t) => {
    for (const [maxLagMs, checks] of [[undefined, 2], [2500, 1]]) {
      const { check, node } = await setUp(t, 1, { ...options, maxLagMs }, Variant);
      assert.deepEqual([await check(), node.checks, node.polls], ['active', checks, []]);
      node.stop();
      assert.equal(await check(), 'active');
    }
  });

  test(`${name}, checks look for a quorum once, and then leave that to a probe`, async (t) => {
    const { check, nodes } = await setUp(t, 2, options, Variant);
    for (const node of nodes) node.members = { no_quorum: true };
    assert.deepEqual([await check(), await check(), nodes[0].checks, nodes[1].checks], ['active', 'active', 3, 1]);
    Object.assign(nodes[1], { members: {}, verdict: 'revoked' });
    await until('the quorum', async () => ((clock += 500), (await check()) === 'revoked'));
  });

  test(`${name}, neither another run nor a node that is not ready costs the verdicts of an outage`, async (t) => {
    const { check, nodes } = await setUp(t, 2, options, Variant);
    nodes[0].stop();
    assert.equal(await check(), 'active');
    nodes[1].members = { fresh_ms: 0, answers: [{ verdict: 'unknown', cause: 'not_ready' }] };
    clock += 3000;
    assert.equal(await check(), 'active');
    nodes[1].stop();
    assert.equal(await check(), 'active');
  });
}

test('without a lease, a check shares only a call that is sent after it began', async (t) => {
  const { check, node } = await setUp(t, 1, { follower: false });
  let open;
  node.gate = new Promise((resolve) => (open = resolve));
  const first = check();
  await until('the first call', () => node.checks === 2);
  node.verdict = 'revoked';
  const later = [check(), check()];
  await until('the second call', () => node.checks === 3);
  open();
  assert.deepEqual([await first, ...(await Promise.all(later)), node.checks], ['active', 'revoked', 'revoked', 3]);
});

test('a failed check asks again if another call has reached a quorum meanwhile', async (t) => {
  const { revokd, check, node } = await setUp(t, 1, { follower: false });
  let open;
  node.gate = new Promise((resolve) => (open = resolve));
  const failing = check();
  await until('the call', () => node.checks === 2);
  await revokd.ready(0);
  node.verdict = 'revoked';
  open('fail');
  node.gate = undefined;
  assert.equal(await failing, 'revoked');
});

test('each client of a process confirms a change while a write and many checks wait', async (t) => {
  const { revokd, check, node } = await setUp(t);
  const second = new Revokd({ url: `http://${node.address}`, timeoutMs: 600_000 });
  t.after(() => second.close());
  await second.allow(TOKEN);
  await until('two leases', () => node.polls.length === 4);
  let open;
  node.gate = new Promise((resolve) => (open = resolve));
  const waiting = [revokd.logout(TOKEN), ...Array.from({ length: 2000 }, (_, i) => check(`t${i}.b.sig`))];
  await until('the write', () => node.writes === 1);
  node.change();
  const confirmed = () => new Set(node.polls.filter(({ position }) => position === 2).map(({ id }) => id));
  await until('the confirmations', () => confirmed().size === 2);
  open();
  await Promise.all(waiting);
});

test('a recalled lease is released, and the next one has another id', async (t) => {
  const { check, node } = await setUp(t);
  const id = await node.leased();
  Object.assign(node, { members: { recall: true }, verdict: 'revoked' });
  node.change();
  await released(node, id);
  assert.equal(await check(), 'revoked');
  node.members = {};
  assert.notEqual(await node.leased(), id);
});

test('close, and a follower that ends, release the lease', async (t) => {
  const { revokd, check, node } = await setUp(t);
  const first = await node.leased();
  clock += 60_000;
  node.change();
  await released(node, first);
  await check();
  const second = await node.leased();
  await revokd.close();
  await released(node, second);
  assert.ok(!process.listeners('exit').some(({ name }) => name === 'onExit'));
});

for (const [name, fault] of Object.entries({
  'is overdue': () => {},
  'has no quorum': (node) => ((node.members = { no_quorum: true }), node.change()),
  fails: (node) => node.stop(),
})) {
  test(`if a poll ${name}, the lease moves, and the new node gets the release`, async (t) => {
    const { check, nodes } = await setUp(t, 2);
    const id = await nodes[0].leased();
    nodes[1].verdict = 'revoked';
    fault(nodes[0]);
    await released(nodes[1], id);
    await nodes[1].leased();
    assert.equal(await check(), 'revoked');
  });
}

test('an outage right after a move finds the former verdicts, but none that has been revoked', async (t) => {
  for (const [write, want] of [[false, 'active'], [true, 'unknown']]) {
    const { revokd, check, nodes } = await setUp(t, 2);
    await check('other.b.sig');
    await nodes[0].leased();
    nodes[0].stop();
    await nodes[1].leased();
    nodes[1].verdict = 'revoked';
    await check('other.b.sig');
    if (write) await revokd.logout(TOKEN);
    nodes[1].stop();
    assert.deepEqual([await check(), await check('other.b.sig')], [want, write ? 'revoked' : 'unknown']);
  }
});

test('without a quorum anywhere, the follower stays and memory counts, until it finds one', async (t) => {
  const { revokd, check, nodes } = await setUp(t, 2);
  await nodes[0].leased();
  for (const node of nodes) Object.assign(node, { members: { no_quorum: true }, verdict: 'revoked' });
  nodes[0].change();
  await until('the search', () => nodes[0].polls.at(-1).position === 2);
  clock += 2500;
  nodes[0].change();
  await until('the next search', () => nodes[0].polls.at(-1).position === 3);
  nodes[0].change();
  await until('a recent answer', () => revokd.status().ageMs === 0);
  assert.equal(await check(), 'active');
  nodes[1].members = {};
  nodes[0].change();
  await nodes[1].leased();
  assert.equal(await check(), 'revoked');
});

test('behind a balancer, a few polls look for the granter on new connections before the release', async (t) => {
  const { check, node } = await setUp(t);
  const id = await node.leased();
  const { connections } = node;
  Object.assign(node, { run: 'another', verdict: 'revoked' });
  node.change();
  await released(node, id);
  assert.ok(node.connections >= connections + 3);
  assert.equal(await check(), 'revoked');
});

test('a write or a rotation that waits for a lease is not sent to another node', async () => {
  const began = process.hrtime.bigint();
  const waits = [(revokd) => revokd.revoke(TOKEN), (revokd) => revokd.logout(TOKEN), (revokd) => revokd.rotate(TOKEN)];
  const second = (write) =>
    new Promise((resolve) => {
      const fetch = async (to) => {
        if (to.includes(':1/')) return new Promise(() => {});
        resolve(process.hrtime.bigint() - began);
        return Response.json({ code: 'invalid_argument' }, { status: 400 });
      };
      write(new Edge({ url: 'http://127.0.0.1:1,127.0.0.1:2', fetch, timeoutMs: 100, log() {} })).catch(() => {});
    });
  for (const ns of await Promise.all(waits.map(second))) assert.ok(ns >= 3e9); // a slow machine only makes it later
});

test('in an old outage, a logout gives the only node the time to end its quiet start', async () => {
  let limit;
  const fetch = async (to, { headers }) => {
    if (!to.endsWith('/Logout')) return Response.json({ code: 'unavailable' }, { status: 503 });
    limit = Number(headers['Connect-Timeout-Ms']);
    return Response.json({ outcome: 'OUTCOME_REVOKED' });
  };
  const revokd = new Edge({ url: 'http://127.0.0.1:1', fetch, timeoutMs: 700, log() {} });
  await revokd.check(TOKEN);
  clock += 6000;
  await revokd.logout(TOKEN);
  assert.equal(limit, 2700);
});

test('a logout leaves a frozen node with the follower', async (t) => {
  const { revokd, nodes } = await setUp(t, 2);
  await nodes[0].leased(); // It holds the next poll for good.
  nodes[0].gate = new Promise(() => {});
  await revokd.logoutEverywhere(TOKEN);
  assert.deepEqual([nodes[0].writes, nodes[1].writes], [1, 1]);
});

test('the first call to a balancer looks for a quorum', async (t) => {
  const node = await leasingNode(t);
  const answers = [{ no_quorum: true }, { answers: [{ verdict: 'revoked' }] }];
  Object.defineProperty(node, 'members', { get: () => ({ cluster: true, ...answers[node.checks - 1] }) });
  const revokd = new Edge({ url: `http://${node.address}`, timeoutMs: 600_000, log() {} });
  assert.equal((await revokd.check(TOKEN)).verdict, 'revoked');
});
