// Leases that are short or withheld. All times here are simulated.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pause, run, simulate, timed, TOKEN, waning } from '../simulation.js';

const { now } = await import(new URL('clock.js', import.meta.resolve('revokd')));

const FULL = { limit: undefined };
const SHORT = { limit: 'expired', shortMs: 600 };
const WITHHELD = { limit: 'late', shortMs: 0 };

/** Returns a client of a cluster whose full lease has given way to these terms, and then `ms` have passed. */
async function limited(t, terms, { ms = 0, count = 3, ...options } = {}) {
  t.mock.method(Math, 'random', () => 0.999); // The first survey comes after 20 s, and prefers the first node.
  const log = [];
  const simulation = await simulate(t, { count, log: (line) => log.push(line), ...options });
  simulation.set({ members: { cluster: true } });
  await run(2000);
  simulation.set(terms);
  await run(4000 + ms);
  return { ...simulation, log, evidence: simulation.revokd.real.nodes.evidence };
}

const leaseOf = (revokd) => [revokd.status().lease, revokd.status().limit];

test('the status has the lease and its limit, also an unknown one', async (t) => {
  const { revokd, set } = await limited(t, FULL);
  for (const [terms, want] of [
    [FULL, ['full', undefined]],
    [SHORT, ['short', 'expired']],
    [WITHHELD, ['none', 'late']],
    [{ limit: 'later', shortMs: 900 }, ['short', 'later']],
    [FULL, ['full', undefined]],
    [{ mode: 'silent' }, ['none', undefined]],
  ]) {
    set(terms);
    await run(3000);
    assert.deepEqual(leaseOf(revokd), want);
  }
  for (const options of [{ follower: false }, { edge: true }]) {
    assert.deepEqual(leaseOf((await simulate(t, options)).revokd), ['none', undefined]);
  }
});

test('a withheld lease is logged once, with the name and the reason, unless the process is only new', async (t) => {
  for (const [terms, reason] of [
    [WITHHELD, /\(late\): .*event loop/],
    [{ limit: 'crowded' }, /\(crowded\): .*too many/],
    [{ limit: 'sidecar' }, /\(sidecar\): .*sidecar/],
    [{ limit: 'expired' }, undefined], // Its node lacks a lease of its own.
    [{ limit: 'new' }, undefined],
    [SHORT, undefined],
  ]) {
    const { revokd, log, check } = await limited(t, terms, { ms: 40_000 });
    await check();
    await run(40_000);
    assert.equal(log.length, reason ? 1 : 0, terms.limit);
    if (reason) assert.ok(reason.test(log[0]) && log[0].includes(revokd.status().name), log[0]);
  }
});

test('a lease that comes and goes is logged once a minute', async (t) => {
  const { set, log, check } = await limited(t, FULL);
  for (let i = 0; i < 50; i++) {
    set(i % 2 ? SHORT : WITHHELD);
    await check();
    await run(2000);
  }
  assert.equal(log.length, 2);
});

test('on Lambda the process asks for no lease, and says why only in its status', async (t) => {
  process.env.AWS_LAMBDA_FUNCTION_NAME = 'api';
  t.after(() => delete process.env.AWS_LAMBDA_FUNCTION_NAME);
  for (const options of [{}, { follower: true }]) {
    const { revokd, node, log, check } = await limited(t, FULL, options);
    revokd.onRevoked(TOKEN, () => {});
    await run(2000);
    node.verdict = 'revoked';
    assert.deepEqual([await check(), leaseOf(revokd), log], ['revoked', ['none', 'frozen'], []]);
    assert.deepEqual(node.calls.filter(({ lease }) => lease), []);
  }
});

test('on Lambda the follower still tells a process with maxLagMs of a logout', async (t) => {
  process.env.AWS_LAMBDA_FUNCTION_NAME = 'api';
  t.after(() => delete process.env.AWS_LAMBDA_FUNCTION_NAME);
  const { node, check } = await limited(t, FULL, { maxLagMs: 60_000 });
  Object.assign(node, { verdict: 'revoked', members: { position: 2, changed: [1] } });
  await run(1010); // The simulated node holds the poll to its end.
  assert.equal(await check(), 'revoked');
  assert.deepEqual(node.calls.filter(({ lease }) => lease), []);
});

test('under a short lease, every check is answered from memory', async (t) => {
  for (const [shortMs, delayMs] of [[600, 1], [400, 1], [600, 100]]) {
    const { revokd, asked } = await limited(t, { ...SHORT, shortMs, delayMs });
    for (let ms = 0; ms < 3000; ms += 10) {
      void revokd.check(TOKEN);
      await run(10);
    }
    assert.equal(asked(), 1);
  }
});

test('without a lease the follower polls again at once, also after a poll that has ended early', async (t) => {
  const { node, set } = await limited(t, FULL);
  const { post } = node;
  const gaps = [];
  let answered;
  node.post = (call, done) => {
    if (answered) gaps.push(performance.now() - answered);
    const body = gaps.length % 2 ? call.body : call.body.replace(/"wait_ms":\d+/, '"wait_ms":10');
    return post({ ...call, body }, (reply) => ((answered = performance.now()), done(reply)));
  };
  set(WITHHELD);
  await run(5000);
  assert.deepEqual([...new Set(gaps)], [0]);
});

test('without a lease the follower looks at once for its node behind a balancer, as it does with one', async (t) => {
  const { node } = await limited(t, WITHHELD, { count: 1 });
  node.run = 'another';
  await run(1000, () => node.hangUps > 0);
  await run(20);
  assert.equal(node.hangUps, 4);
});

test('the holder of a short lease has left a frozen node when that lease ends', async (t) => {
  for (let ms = 0; ms < 300; ms += 50) {
    const { revokd, node } = await limited(t, SHORT, { ms });
    node.mode = 'silent';
    await run(600);
    assert.deepEqual([revokd.real.checker.state.run, ...leaseOf(revokd)], ['run1', 'short', 'expired']);
  }
});

test('a short lease gives the pages of a filter as much time as a full one', async (t) => {
  const { revokd, node } = await limited(t, SHORT);
  t.mock.getter(Object.getPrototypeOf(revokd.real.checker.filter), 'more', () => true);
  await run(300);
  node.delayMs = 600;
  await run(3000);
  assert.equal(revokd.real.checker.state.run, 'run0');
});

for (const [name, terms] of Object.entries({ short: SHORT, withheld: WITHHELD })) {
  test(`a lease that becomes ${name} does not wane, nor does it when the process stalls`, async (t) => {
    const { nodes } = await limited(t, terms);
    for (let i = 0; i < 5; i++) {
      const { length } = nodes[0].calls;
      await run(1000, () => nodes[0].calls.length > length);
      pause(900);
    }
    await run(500);
    assert.deepEqual([nodes[1].calls, nodes[2].calls], [[], []]);
  });

  test(`with a ${name} lease, a frozen node is no outage, and delays a check only for a moment`, async (t) => {
    for (let ms = 0; ms < 300; ms += 100) {
      const { revokd, node, set, evidence } = await limited(t, terms, { ms });
      node.mode = 'silent';
      await run(600);
      set({ verdict: 'revoked' });
      const { value, ms: tookMs } = await timed(revokd.check(TOKEN));
      assert.deepEqual([value.verdict, tookMs < 300], ['revoked', true]);
      await run(5000, () => assert.equal(evidence.holds(now()), false));
    }
  });

  test(`with a ${name} lease, silence is evidence only when a full lease would have ended`, async (t) => {
    const { node, set, evidence } = await limited(t, terms);
    const { length } = node.calls;
    await run(1000, () => node.calls.length > length);
    set({ mode: 'silent' });
    await run(2490, () => assert.equal(evidence.holds(now()), false));
    await run(10);
    assert.equal(evidence.holds(now()), true);
  });

  for (const mode of ['refusing', 'no_quorum', 'not_ready']) {
    test(`with a ${name} lease, a fault that a full lease would outlast hides no logout: ${mode}`, async (t) => {
      for (const count of [1, 3]) {
        const { revokd, set } = await limited(t, terms, { count });
        set({ mode });
        await run(700);
        const check = revokd.check(TOKEN);
        await run(1300);
        set({ mode: 'healthy', verdict: 'revoked' });
        const { value, ms } = await timed(check);
        assert.deepEqual([value.verdict, ms < 100], ['revoked', true]);
      }
    });
  }

  test(`with a ${name} lease, a check waits until a full one would have ended, or is unknown`, async (t) => {
    for (const [timeoutMs, want, wantMs] of [[undefined, 'active', 1500], [500, 'unknown', 500]]) {
      const { revokd, node, set } = await limited(t, terms, { timeoutMs });
      const { length } = node.calls;
      await run(1000, () => node.calls.length > length);
      set({ mode: 'refusing' });
      await run(1000);
      const { value, ms } = await timed(revokd.check(TOKEN));
      assert.deepEqual([value.verdict, Math.abs(ms - wantMs) < 100], [want, true], `${ms} ms`);
    }
  });

  test(`with a ${name} lease, a move just before an outage neither ends that wait nor costs the cache`, async (t) => {
    const { revokd, node, set } = await limited(t, terms);
    node.mode = 'refusing';
    await run(1000, () => revokd.real.checker.state.run === 'run1');
    set({ mode: 'refusing' });
    await run(700);
    const { value, ms } = await timed(revokd.check(TOKEN));
    assert.deepEqual([value.verdict, ms > 1000], ['active', true]);
  });

  test(`with a ${name} lease, a node that stops gracefully delays no check`, async (t) => {
    const { revokd, set } = await limited(t, terms, { count: 1 });
    set({ ...FULL, members: { recall: terms === SHORT, lease_ms: 0 } }); // A withheld lease is not recalled.
    await run(300);
    set({ mode: 'refusing' });
    await run(20);
    const { value, ms } = await timed(revokd.check(TOKEN));
    assert.deepEqual([value.verdict, ms < 20], ['active', true]);
  });

  for (const mode of ['refusing', 'silent', 'no_quorum', 'not_ready']) {
    test(`with a ${name} lease and default settings, an outage refuses no cached token: ${mode}`, async (t) => {
      const { revokd, set, node, verdicts } = await limited(t, terms);
      set({ mode: mode === 'refusing' ? mode : 'silent' });
      node.mode = mode;
      assert.equal(await verdicts(7000), 'active');
      set({ mode: 'healthy', ...FULL });
      await run(4000);
      assert.deepEqual(leaseOf(revokd), ['full', undefined]);
    });
  }

  test(`with a ${name} lease, the follower has the evidence when its node's own lease ends`, async (t) => {
    for (let ms = 0; ms < 300; ms += 100) {
      const { revokd, nodes, set } = await limited(t, terms, { ms, timeoutMs: 20 });
      set(waning());
      nodes[1].mode = nodes[2].mode = 'silent';
      const checks = [];
      for (let i = 0; i < 80; i++) {
        checks.push(revokd.check(TOKEN), revokd.check(`new.${i}.sig`));
        await run(50);
      }
      const { value } = await timed(Promise.all(checks));
      assert.deepEqual(value.filter(({ verdict }) => verdict !== 'active'), [], `after ${ms} ms`);
    }
  });
}
