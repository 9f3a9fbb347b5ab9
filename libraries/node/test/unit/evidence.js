// Memory counts only under a lease, or on evidence of an outage. All times here are simulated.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pause, run, simulate, suspend, timed, TOKEN, waning } from '../simulation.js';

const { Evidence } = await import(new URL('evidence.js', import.meta.resolve('revokd')));
const { now } = await import(new URL('clock.js', import.meta.resolve('revokd')));

function evidenceFor(...addresses) {
  const evidence = new Evidence(() => addresses);
  return { evidence, holds: () => evidence.holds(now()) };
}

test('evidence needs every address, and ends with an answer that has a quorum or says behind', () => {
  for (const [sync, want] of [
    [{ freshMs: 1 }, false],
    [{ freshMs: 1, noQuorum: true, behind: true }, false],
    [{ freshMs: 0, noQuorum: true, behind: true }, false],
    [{ freshMs: 1, noQuorum: true }, true],
    [{ freshMs: 0 }, true],
  ]) {
    const { evidence, holds } = evidenceFor('a', 'b');
    evidence.attempt('a', 0).fail();
    assert.equal(holds(), false);
    evidence.attempt('b', 0).fail();
    assert.equal(holds(), true);
    evidence.take(sync, 'a');
    assert.equal(holds(), want, JSON.stringify(sync));
  }
});

test('a process that cannot open a socket has no evidence', () => {
  for (const [code, want] of [['EMFILE', false], ['ENOBUFS', false], ['ECONNREFUSED', true]]) {
    const cause = Object.assign(new Error('connect'), { code });
    for (const error of [cause, new TypeError('fetch failed', { cause })]) {
      const { evidence, holds } = evidenceFor('a');
      evidence.attempt('a', 0).fail(error);
      assert.equal(holds(), want, code);
    }
  }
});

test('silence takes a second beyond the hold, and two in all', async () => {
  for (const [holdMs, ms] of [[0, 2000], [1000, 2000], [1500, 2500]]) {
    const { evidence, holds } = evidenceFor('a');
    const attempt = evidence.attempt('a', holdMs);
    await run(ms - 1);
    assert.deepEqual([holds(), attempt.needsTime()], [false, true]);
    await run(1);
    assert.deepEqual([holds(), attempt.needsTime()], [true, false]);
    attempt.stop();
  }
});

test('short attempts count toward the two seconds, but only a long one is silent', async () => {
  const { evidence, holds } = evidenceFor('a');
  for (const [ms, want] of [[900, false], [900, false], [900, false], [1000, true]]) {
    const attempt = evidence.attempt('a', 0);
    await run(ms);
    attempt.stop();
    assert.equal(holds(), want);
  }
});

for (const [name, interrupt] of Object.entries({
  'a pause': () => pause(1101),
  'a sleep of the machine': () => suspend(1101),
  'an answer with a quorum': (evidence) => evidence.end(),
})) {
  test(`${name} ends the evidence, and an attempt from before it proves nothing`, async () => {
    const { evidence, holds } = evidenceFor('a');
    const [silent, failing] = [evidence.attempt('a', 0), evidence.attempt('a', 0)];
    await run(2000);
    interrupt(evidence);
    assert.equal(holds(), false);
    failing.fail();
    assert.equal(holds(), false);
    await run(3000);
    silent.fail();
    assert.deepEqual([holds(), silent.needsTime()], [false, false]);
    const next = evidence.attempt('a', 0);
    await run(1999);
    assert.equal(holds(), false);
    next.stop();
  });
}

test('an attempt gets two seconds again after a pause, but not after the answer to another', async () => {
  for (const [interrupt, ms] of [[() => pause(5000), 2000], [(evidence) => evidence.end(), 500]]) {
    const { evidence } = evidenceFor('a');
    const attempt = evidence.attempt('a', 1000);
    await run(1500);
    interrupt(evidence);
    await run(ms - 1);
    assert.equal(attempt.needsTime(), true);
    await run(1);
    assert.equal(attempt.needsTime(), false);
    attempt.stop();
  }
});

test('a stall counts as one slice of silence', async () => {
  const { evidence, holds } = evidenceFor('a');
  const attempt = evidence.attempt('a', 0);
  for (let slices = 1; slices <= 20; slices++) {
    pause(900);
    await run(0);
    assert.equal(holds(), slices === 20);
  }
  attempt.stop();
});

test('a poll that is held during an answer with a quorum counts from that answer', async () => {
  const { evidence, holds } = evidenceFor('a');
  const attempt = evidence.attempt('a', 1000);
  await run(400);
  evidence.end();
  await run(1999);
  assert.deepEqual([holds(), attempt.needsTime()], [false, true]);
  await run(1);
  assert.equal(holds(), true);
  attempt.stop();
});

test('evidence lasts a second without asking, and a held poll is asking', async () => {
  const { evidence, holds } = evidenceFor('a');
  evidence.attempt('a', 0).fail();
  pause(1000);
  const poll = evidence.attempt('a', 1500);
  await run(1400);
  poll.stop();
  pause(1000);
  assert.equal(holds(), true);
  pause(1);
  assert.equal(holds(), false);
  evidence.attempt('a', 0).stop();
  assert.equal(holds(), false);
});

test('the failures of one address do not keep the evidence about another alive', () => {
  const { evidence, holds } = evidenceFor('a', 'b');
  evidence.attempt('b', 0).fail();
  const began = now();
  for (const [ms, want] of [[1000, true], [1000, true], [1000, true], [1000, true], [1, false]]) {
    pause(ms);
    evidence.attempt('a', 0).fail();
    assert.deepEqual([holds(), evidence.holds(now(), began)], [want, true]);
  }
});

const NO_LEASE = { members: { lease_ms: 0 } };

/** Returns a client whose lease has run out, if it had one. */
async function withoutLease(t, options) {
  const simulation = await simulate(t, options);
  simulation.set(NO_LEASE);
  await run(4000);
  return simulation;
}

for (const [name, variant] of Object.entries({
  'with a follower': {},
  'without a follower': { follower: false },
  'at the edge': { edge: true },
})) {
  test(`${name}, a short timeout makes no outage of a slow node, nor does the grace`, async (t) => {
    const { set, verdicts } = await withoutLease(t, { ...variant, timeoutMs: 100, outageGraceMs: 60_000 });
    set({ delayMs: 900, verdict: 'revoked' });
    assert.equal(await verdicts(8000), 'unknown');
  });

  test(`${name}, an active without a quorum waits for the evidence`, async (t) => {
    const { nodes, verdicts, check } = await withoutLease(t, { ...variant, count: 2, timeoutMs: 100 });
    nodes[0].mode = 'no_quorum';
    Object.assign(nodes[1], { delayMs: 600, verdict: 'revoked' });
    assert.doesNotMatch(await verdicts(4000), /active/);
    Object.assign(nodes[1], { mode: 'refusing', delayMs: 1 });
    await run(1000);
    assert.equal(await check('new.b.sig'), 'active');
  });

  test(`${name}, a node that is behind lets no verdict count, and costs none`, async (t) => {
    for (const run of ['run0', 'another']) {
      const { nodes, verdicts, check } = await withoutLease(t, { ...variant, count: 2, timeoutMs: 500 });
      Object.assign(nodes[0], { mode: 'behind', run });
      nodes[1].mode = 'refusing';
      assert.equal(await verdicts(4000), 'unknown');
      nodes[0].mode = 'refusing';
      assert.equal(await check(), 'active');
    }
  });

  test(`${name}, a check asks again while the node is behind, and its revoked stands`, async (t) => {
    const { revokd, set, check, asked } = await withoutLease(t, variant);
    set({ mode: 'behind' });
    const waiting = revokd.check(TOKEN);
    await run(1000);
    assert.ok(asked() > 2 && asked() < 25, `${asked()} calls`);
    set({ mode: 'healthy' });
    assert.equal((await timed(waiting)).value.verdict, 'active');
    set({ mode: 'behind', verdict: 'revoked' });
    assert.equal(await check(), 'revoked');
  });

  test(`${name}, a process that has just woken waits for a distant node`, async (t) => {
    const { set, check } = await simulate(t, variant);
    set({ mode: 'silent' });
    await run(5000);
    assert.equal(await check(), 'active');
    pause(1500);
    set({ mode: 'healthy', delayMs: 1800, verdict: 'revoked', ...NO_LEASE });
    assert.equal(await check(), 'revoked');
  });

  for (const mode of ['refusing', 'silent', 'no_quorum', 'not_ready']) {
    test(`${name} and default settings, an outage refuses no cached token: ${mode}`, async (t) => {
      for (const count of [1, 3, 7]) {
        const { set, node, check, verdicts } = await simulate(t, { ...variant, count });
        set({ mode: mode === 'refusing' ? mode : 'silent' });
        node.mode = mode;
        assert.equal(await verdicts(7000), 'active');
        pause(2000);
        assert.equal(await check(), 'active');
      }
    });
  }
}

for (const mode of ['refusing', 'silent', 'no_quorum', 'not_ready']) {
  test(`the follower has the evidence when its lease ends, whatever the timeout: ${mode}`, async (t) => {
    const { set, node, verdicts } = await simulate(t, { count: 3, timeoutMs: 20 });
    set({ mode: mode === 'refusing' ? mode : 'silent', delayMs: 30 });
    node.mode = mode;
    assert.equal(await verdicts(20_000), 'active');
  });
}

/** Returns a client of a cluster, so long after the beginning of a poll. */
async function inCluster(t, count, ms = 0) {
  const simulation = await simulate(t, { count, timeoutMs: 20 });
  simulation.set({ members: { cluster: true } });
  await run(2000 + ms);
  return simulation;
}

test('the follower has the evidence when the lease of a node that has lost the majority ends', async (t) => {
  for (const [count, silent] of [[3, [1, 2]], [3, [0, 2]], [5, [2, 3, 4]]]) {
    for (let ms = 0; ms < 1000; ms += 100) {
      const { revokd, nodes, set } = await inCluster(t, count, ms);
      set(waning());
      for (const i of silent) nodes[i].mode = 'silent';
      const checks = [];
      for (let i = 0; i < 80; i++) {
        checks.push(revokd.check(TOKEN), revokd.check(`new.${i}.sig`));
        await run(50);
      }
      const { value } = await timed(Promise.all(checks));
      assert.deepEqual(value.filter(({ verdict }) => verdict !== 'active'), [], `${silent} after ${ms} ms`);
    }
  }
});

test('a waning lease is no evidence beside a node that is healthy or behind', async (t) => {
  for (const mode of ['healthy', 'behind']) {
    const { revokd, nodes } = await inCluster(t, 3);
    Object.assign(nodes[0], waning());
    Object.assign(nodes[1], { mode, delayMs: 600 });
    nodes[2].mode = 'silent';
    let held = false;
    await run(6000, () => (held = revokd.real.nodes.evidence.holds(now())));
    assert.equal(held, false, mode);
  }
});

test('a renewal or a pause ends what a waning lease has begun', async (t) => {
  for (const interrupt of [(node) => ((node.renewedAt = undefined), run(1000)), () => pause(1101)]) {
    const { revokd, node, set } = await inCluster(t, 3);
    set({ mode: 'refusing' });
    Object.assign(node, { mode: 'healthy', ...waning() });
    await run(1100);
    await interrupt(node);
    const { nodes } = revokd.real;
    nodes.evidence.attempt(nodes.current(), 0).fail();
    assert.equal(nodes.evidence.holds(now()), false);
  }
});

test('the time that a lease has lost counts toward the two seconds, unless the process stood still', async () => {
  for (const [pass, ms] of [[run, 1000], [pause, 2000]]) {
    const { evidence, holds } = evidenceFor('a');
    const poll = evidence.attempt('a', 1000);
    evidence.takeLease({ cluster: true, leaseMs: 2500 }, now(), 1000);
    await pass(1200);
    poll.stop();
    evidence.takeLease({ cluster: true, leaseMs: 1300 }, now(), 1000);
    const probe = evidence.attempt('a', 0);
    await run(ms - 1);
    assert.equal(holds(), false);
    await run(1);
    assert.equal(holds(), true);
    probe.stop();
  }
});

test('only the lease of a cluster that becomes shorter wanes, and not in a late answer', () => {
  for (const [cluster, tookMs, leases, want] of [
    [true, 0, [2500, 2250, 2100, 2500, 0], 0],
    [true, 300, [2000, 1750, 2000], 0],
    [false, 0, [2500, 1250], 0],
    [true, 1301, [3500, 2500], 0],
    [true, 1000, [3500, 3099, 3099, 3099, 3099], 1],
  ]) {
    const { evidence } = evidenceFor('a', 'b');
    const results = leases.map((leaseMs) => {
      const sent = now();
      pause(tookMs);
      return evidence.takeLease({ cluster, leaseMs }, sent, 1000);
    });
    assert.equal(results.filter(Boolean).length, want, leases.join());
  }
});

test('without a follower, a probe gathers the evidence that short checks cannot', async (t) => {
  const { revokd, set, verdicts } = await simulate(t, { follower: false, timeoutMs: 100 });
  set({ mode: 'silent' });
  const { value, ms } = await timed(revokd.check(TOKEN));
  assert.deepEqual([value.verdict, ms < 150], ['unknown', true]);
  await run(2200);
  assert.equal(await verdicts(10_000), 'active');
  set({ mode: 'healthy', delayMs: 500, verdict: 'revoked' });
  await verdicts(3000);
  assert.equal(await verdicts(1000), 'unknown');
});

test('a node that needs more than a second ends the evidence', async (t) => {
  for (const count of [1, 3]) {
    const { set, nodes, check } = await simulate(t, { count, timeoutMs: 100 });
    set({ mode: count === 1 ? 'silent' : 'refusing' });
    await run(5000);
    Object.assign(nodes.at(-1), { mode: 'healthy', delayMs: 1300, verdict: 'revoked', ...NO_LEASE });
    for (let ms = 0; ms < 5000 && (await check()) === 'active'; ms += 100) await run(100);
    assert.equal(await check(), 'unknown');
  }
});

test('the answers to other checks do not cut a slow one short', async (t) => {
  const { set, verdicts, asked } = await simulate(t, { follower: false });
  set({ delayMs: 1500, verdict: 'revoked' });
  assert.deepEqual([await verdicts(5000), asked()], ['revoked', 21]);
});

test('a long timeout does not outlast the evidence that its check has gathered', async (t) => {
  const { nodes, check } = await simulate(t, { count: 2, follower: false, timeoutMs: 10_000 });
  [nodes[0].mode, nodes[1].mode] = ['refusing', 'silent'];
  assert.equal(await check(), 'active');
});

for (const mode of ['silent', 'no_quorum']) {
  test(`while the follower has the evidence, a cached check makes no call, until a pause: ${mode}`, async (t) => {
    const { set, check, verdicts, asked } = await simulate(t);
    set({ mode });
    await run(4000);
    assert.deepEqual([await verdicts(3000), asked()], ['active', 1]);
    pause(1200);
    set({ mode: 'healthy', verdict: 'revoked', ...NO_LEASE });
    assert.equal(await check(), 'revoked');
  });
}

test('checks rest for half a second after a failure, but only in an outage', async (t) => {
  const { revokd, set, check, asked } = await simulate(t, { follower: false, timeoutMs: 100 });
  set({ mode: 'silent' });
  assert.deepEqual([await check(), await check(), asked()], ['unknown', 'unknown', 3]);
  set({ mode: 'refusing' });
  await check();
  pause(499);
  assert.deepEqual([await check(), asked()], ['active', 4]);
  pause(1);
  assert.deepEqual([await check(), asked()], ['active', 5]);
  assert.equal((await timed(revokd.check(TOKEN, { after: 'w' }))).value.verdict, 'unknown');
});

test('a confirmed write ends the evidence', async (t) => {
  const { revokd, set, check } = await simulate(t, { follower: false, timeoutMs: 100 });
  set({ mode: 'refusing' });
  assert.equal(await check(), 'active');
  set({ mode: 'healthy', delayMs: 200 });
  await timed(revokd.revoke(TOKEN));
  assert.equal(await check(), 'unknown');
});

test('a node that is behind is not ready, and does not prolong a stated maxLagMs', async (t) => {
  const { revokd, set, verdicts } = await simulate(t, { maxLagMs: 1000, timeoutMs: 100 });
  set({ mode: 'behind' });
  await run(1000);
  assert.equal(await verdicts(2000), 'unknown');
  assert.equal((await timed(revokd.ready(0).catch(({ name }) => name))).value, 'UnknownError');
});

test('the grace is for nodes that do not answer', async (t) => {
  for (const [mode, want] of [['silent', 'active'], ['refusing', 'active'], ['not_ready', 'unknown']]) {
    const { set, check } = await simulate(t, { outageGraceMs: 60_000 });
    set({ mode });
    await run(35_000);
    assert.equal(await check(), want, mode);
  }
});

test('a lease counts from the sending of its poll, not from the arrival of the answer', async (t) => {
  const { set, node, check } = await withoutLease(t);
  const polls = node.calls.length;
  await run(5000, () => node.calls.length > polls);
  set({ delayMs: 500, members: { lease_ms: 2500 } });
  await run(1501);
  set({ mode: 'silent' });
  await run(998);
  set({ mode: 'healthy', delayMs: 1, verdict: 'revoked', ...NO_LEASE });
  assert.equal(await check(), 'active');
  pause(1);
  assert.equal(await check(), 'revoked');
});

test('a lease ends while the machine sleeps, and although the clock is put back', async (t) => {
  for (const [pauseMs, wallMs] of [[0, 2500], [2500, -60_000]]) {
    const { node, check } = await simulate(t);
    node.verdict = 'revoked';
    assert.equal(await check(), 'active');
    pause(pauseMs);
    suspend(wallMs);
    Object.assign(node, NO_LEASE);
    assert.equal(await check(), 'revoked');
  }
});

test('a poll that its release has overtaken brings no lease, and its id is released again', async (t) => {
  const { revokd, node, check } = await simulate(t);
  const { lease } = revokd.real.checker;
  const { lease: id } = node.calls.at(-1);
  lease.release();
  await run(5000, () => node.released.length === 2);
  Object.assign(node, { verdict: 'revoked', ...NO_LEASE });
  assert.deepEqual([lease.holds(now()), await check(), node.released], [false, 'revoked', [id, id]]);
});

test('a recall ends the lease at once', async (t) => {
  const { node, check } = await simulate(t);
  Object.assign(node, { members: { recall: true }, verdict: 'revoked' });
  await run(1000);
  assert.deepEqual([await check(), node.released.length > 0], ['revoked', true]);
});

test('heard, fresh and the end of a verdict count from the sending', async (t) => {
  for (const [maxLagMs, members] of [
    [1000, {}],
    [5000, { fresh_ms: 1000 }],
    [5000, { answers: [{ verdict: 'active', keep_ms: 1000, slots: [] }] }],
  ]) {
    const { set, check } = await simulate(t, { follower: false, maxLagMs });
    pause(40_000);
    set({ delayMs: 600, members });
    await check('new.b.sig');
    set({ delayMs: 1, members: {}, verdict: 'revoked' });
    pause(399);
    assert.equal(await check('new.b.sig'), 'active');
    pause(2);
    assert.equal(await check('new.b.sig'), 'revoked');
  }
});

test('a change voids a verdict that has counted before', async (t) => {
  const { set, check } = await simulate(t);
  assert.equal(await check(), 'active');
  set({ members: { position: 2, changed: [1] }, verdict: 'revoked' });
  await run(1000);
  assert.equal(await check(), 'revoked');
});

test('the time for which a node holds a poll is no silence', async (t) => {
  const { revokd, set } = await withoutLease(t, { timeoutMs: 100 });
  set({ mode: 'behind', delayMs: 950 });
  const { evidence } = revokd.real.nodes;
  const attempts = t.mock.method(evidence, 'attempt');
  await run(3000);
  assert.deepEqual([attempts.mock.calls[0].arguments[1], evidence.holds(now())], [1000, false]);
});

test('the pauses of the follower do not end the evidence', async (t) => {
  t.mock.method(Math, 'random', () => 0.999);
  const { revokd, set } = await simulate(t);
  set({ mode: 'refusing' });
  await run(2000);
  for (let ms = 0; ms < 10_000; ms += 100) {
    await run(100);
    assert.ok(revokd.real.nodes.evidence.holds(now()), `no evidence after ${ms} ms`);
  }
});

test('the answer to a survey ends the evidence', async (t) => {
  const { Survey } = await import(new URL('survey.js', import.meta.resolve('revokd')));
  const { revokd, set, check } = await simulate(t, { count: 2, follower: false });
  set({ mode: 'refusing' });
  assert.equal(await check(), 'active');
  set({ mode: 'healthy', verdict: 'revoked' });
  await timed(new Survey(revokd.real, 1000).run());
  assert.equal(await check(), 'revoked');
});

test('a check does not ask again for a closed client, but does after an earlier 401', async (t) => {
  const { revokd, set, node, check } = await simulate(t, { follower: false });
  const { post } = node;
  node.post = (_, done) => (setImmediate(done, { status: 401, body: '' }), () => {});
  await check('new.b.sig');
  pause(600);
  Object.assign(node, { post, mode: 'behind' });
  const waiting = revokd.check(TOKEN);
  await run(200);
  set({ mode: 'healthy' });
  assert.equal((await timed(waiting)).value.verdict, 'active');
  await timed(revokd.close());
  assert.equal((await timed(revokd.check(TOKEN))).ms, 0);
});

test('with a stated maxLagMs, the unknown of a node that is not ready stands', async (t) => {
  const { set, check } = await simulate(t, { follower: false, maxLagMs: 0, timeoutMs: 100 });
  set({ mode: 'not_ready' });
  assert.equal(await check(), 'unknown');
});

test('a node that is behind does not cost the verdicts from before a failover', async (t) => {
  const { nodes, check } = await simulate(t, { count: 2 });
  nodes[0].mode = 'refusing';
  await run(1200);
  nodes[1].mode = 'behind';
  await run(4000);
  nodes[1].mode = 'refusing';
  await run(1000);
  assert.equal(await check(), 'active');
});

test('behind a balancer, no_quorum costs a new connection for each other attempt, and one in an outage', async (t) => {
  const { revokd, set, node, check } = await simulate(t, { follower: false });
  set({ members: { cluster: true } });
  await check();
  assert.equal(node.hangUps, 0);
  set({ mode: 'no_quorum' });
  assert.deepEqual([await check(), node.hangUps, node.calls.at(-1).reconnects], ['active', 3, true]);
  await timed(revokd.real.checker.sync([], '', 0, true));
  assert.deepEqual([node.hangUps, node.calls.at(-1).reconnects], [4, false]);
});

test('an unknown of a healthy node removes the verdict that an outage would use, and is not repeated', async (t) => {
  const { set, check, asked } = await simulate(t, { follower: false });
  set({ members: { answers: [{ verdict: 'unknown', cause: 'stale' }] } });
  assert.deepEqual([await check(), asked()], ['unknown', 2]);
  set({ mode: 'refusing' });
  assert.equal(await check(), 'unknown');
});

test('a new token waits for a node that restarts', async (t) => {
  const { revokd, set } = await simulate(t, { follower: false });
  set({ mode: 'refusing' });
  const waiting = revokd.check('new.b.sig');
  await run(3000);
  set({ mode: 'healthy' });
  assert.equal((await timed(waiting)).value.verdict, 'active');
});

test('only a check that has waited in vain starts a probe, one at a time, and none beside a follower', async (t) => {
  const probes = ({ calls }) => calls.filter(({ tokens, wait_ms: waitMs }) => !tokens && !waitMs).length;
  for (const [follower, mode, want] of [[false, 'silent', 1], [false, 'refusing', 0], [true, 'silent', 0]]) {
    const { revokd, set, node, verdicts } = await withoutLease(t, { follower, timeoutMs: 100 });
    revokd.real.outage.waits = false;
    set({ mode });
    await verdicts(1500);
    assert.equal(probes(node), want);
  }
});

test('a node that has restarted fills the cache again, also for an outage', async (t) => {
  const { set, check } = await simulate(t, { follower: false });
  set({ run: 'another' });
  pause(2500);
  for (let i = 0; i < 2; i++) await check('new.b.sig');
  set({ mode: 'refusing' });
  assert.equal(await check('new.b.sig'), 'active');
});
