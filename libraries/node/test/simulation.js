// A client and its nodes in simulated time. Import it before the package, which keeps the timers that it finds.
const timers = new Set();
const clocks = { timers: 0, mono: 0, wall: Date.now() };
performance.now = () => clocks.mono;
Date.now = () => clocks.wall;

const real = { setTimeout, clearTimeout };
const start = (then, ms) => {
  const timer = { then, due: clocks.timers + Math.max(ms, 1), unref() {} };
  timers.add(timer);
  return timer;
};
const stop = (timer) => timers.delete(timer);
Object.assign(globalThis, { setTimeout: start, clearTimeout: stop });
const [{ Revokd }, { Revokd: Edge }] = [await import('revokd'), await import('revokd/edge')];
Object.assign(globalThis, real);

export const TOKEN = 'a.b.signature';

/** Lets time pass while the process stands still. */
export function pause(ms) {
  for (const name in clocks) clocks[name] += ms;
}

/** Moves the wall clock alone, as a sleep of the machine does. */
export function suspend(ms) {
  clocks.wall += ms;
}

/** Returns the members of a node that has just renewed its own lease for the last time. */
export function waning() {
  return { renewedAt: clocks.timers };
}

/** Lets the process run for so long, or until `done` says so. */
export async function run(ms, done = () => false) {
  for (const end = clocks.timers + ms; ; ) {
    // The second turn lets the client's queue send what the first has brought.
    await new Promise((resolve) => setImmediate(setImmediate, resolve));
    if (done()) return;
    const next = [...timers].reduce((a, b) => (b.due < a.due ? b : a), { due: end + 1 });
    pause(Math.max(0, Math.min(next.due, end) - clocks.timers));
    if (!stop(next)) return;
    next.then();
  }
}

/** Returns the result of a promise, and how long it took. */
export async function timed(promise) {
  const began = clocks.timers;
  let result;
  void promise.then((value) => (result = { value, ms: clocks.timers - began }));
  await run(60_000, () => result);
  return result;
}

/**
 * A node's `mode` is one of: healthy, behind, no_quorum, not_ready, refusing, silent. `delayMs` is its round trip, and
 * `members` are added to its answers. It holds a poll for the whole `wait_ms`, unless that asks for a first lease.
 * From `renewedAt` on it renews its own lease no more, so that the leases it grants wane, and then it has no quorum.
 * With a `limit`, it grants at most `shortMs`, or else withholds the lease.
 */
function simulatedNode(run) {
  const node = { run, mode: 'healthy', delayMs: 1, verdict: 'active', members: {}, calls: [], released: [] };
  node.hangUps = 0;
  const hangUp = () => node.hangUps++;
  const granted = new Set();
  const leftMs = () => 2500 - Math.max(0, clocks.timers - (node.renewedAt ?? Infinity));
  const grantMs = () => Math.min(leftMs(), node.limit ? (node.shortMs ?? 0) : Infinity);
  const answer = ({ path, lease }, call, heldMs) => {
    if (path !== '/v1/sync') return { outcome: 'OUTCOME_REVOKED' };
    const mode = node.mode === 'healthy' && leftMs() <= 0 ? 'no_quorum' : node.mode;
    const cause = node.verdict === 'active' && { behind: 'unanswered', not_ready: 'not_ready' }[mode];
    const verdict = cause ? { verdict: 'unknown', cause } : { verdict: node.verdict, keep_ms: 300_000, slots: [1] };
    const asks = lease && call.run === node.run;
    const grants = asks && mode === 'healthy';
    if (grants) granted.add(lease);
    return {
      run: node.run,
      position: 1,
      changed: call.run === node.run ? [] : [0],
      fresh_ms: mode === 'not_ready' ? 0 : 30_000,
      holds: true,
      no_quorum: mode === 'behind' || mode === 'no_quorum',
      behind: mode === 'behind',
      lease_ms: grants && grantMs() > 0 ? heldMs + grantMs() : 0,
      ...(asks && node.limit && { limit: node.limit, quorum_ms: grants ? heldMs + leftMs() : 0 }),
      answers: call.tokens?.map(() => verdict),
      ...node.members,
    };
  };
  node.post = (post, done) => {
    const call = JSON.parse(post.body);
    node.calls.push({ ...call, lease: post.lease, reconnects: post.reconnects });
    if (post.release) node.released.push(post.release);
    const holds = call.run === node.run && node.mode !== 'refusing' && (!post.lease || granted.has(post.lease));
    const mostMs = node.mode === 'healthy' && grantMs() > 200 ? Math.floor(grantMs() / 2) : 250;
    const heldMs = holds ? Math.min(call.wait_ms ?? 0, mostMs) : 0;
    const respond = () => {
      if (node.mode === 'silent') return;
      const body = JSON.stringify(answer(post, call, heldMs));
      const reply = node.mode === 'refusing' ? new Error('refused') : { status: 200, body, after: '', hangUp };
      timer = start(() => done(reply), node.delayMs);
    };
    let timer = heldMs > 0 ? start(respond, heldMs) : undefined;
    if (!timer) respond();
    return () => stop(timer);
  };
  return node;
}

/** Returns a client that has cached TOKEN, and has a lease if it follows. `set` changes all nodes. */
export async function simulate(t, { count = 1, edge = false, ...options } = {}) {
  timers.clear();
  const nodes = Array.from({ length: count }, (_, i) => simulatedNode(`run${i}`));
  const url = `http://${nodes.map((_, i) => `127.0.0.1:${i + 1}`)}`;
  const revokd = new (edge ? Edge : Revokd)({ url, log() {}, ...options });
  revokd.real.transport.post = ({ port }, post, done) => nodes[port - 1].post(post, done);
  t.after(() => timed(revokd.close()));
  const check = async (token = TOKEN) => (await timed(revokd.check(token))).value.verdict;
  await check();
  await run(10);
  return {
    revokd,
    nodes,
    node: nodes[0],
    check,
    set: (members) => nodes.forEach((node) => Object.assign(node, members)),
    /** The number of calls with tokens so far. */
    asked: () => nodes.flatMap(({ calls }) => calls).filter(({ tokens }) => tokens).length,
    /** Begins a check every 250 ms for so long, and returns the verdicts that occur. */
    async verdicts(ms) {
      const checks = [];
      for (let passed = 0; passed < ms; passed += 250) {
        checks.push(revokd.check(TOKEN));
        await run(250);
      }
      const { value } = await timed(Promise.all(checks));
      return [...new Set(value.map(({ verdict }) => verdict))].join();
    },
  };
}
