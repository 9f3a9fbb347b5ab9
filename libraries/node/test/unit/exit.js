// A process that ends releases its leases, and ends as it would without the library.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { start, stop, until } from '../cluster.js';
import { leasingNode } from '../leasing.js';

/** Starts a process with two clients, which runs until its input ends. */
async function setUp(t, code) {
  const nodes = [await leasingNode(t), await leasingNode(t)];
  const program = `
    const { Revokd } = require('revokd');
    const check = () => clients.map((client) => client.allow('a.b.sig'));
    const clients = process.argv.slice(1).map((address) => new Revokd({ url: 'http://' + address, timeoutMs: 600000 }));
    process.stdin.resume();
    ${code};
    check();`;
  const child = start(process.execPath, ['--input-type=commonjs', '-e', program, ...nodes.map((one) => one.address)]);
  t.after(() => stop(child));
  const ids = await Promise.all(nodes.map((node) => node.leased()));
  const released = () => until('the releases', () => nodes.every((node, i) => node.released.includes(ids[i])));
  return { child, nodes, released };
}

const endInput = (child) => child.stdin.end();
const terminate = (child) => child.kill('SIGTERM');

/** The package signal-exit ends the process only if it has the last listener. */
const LAST_LISTENER = `process.on('SIGTERM', () => process.listenerCount('SIGTERM') === 1 && process.exit(5))`;

for (const [name, code, end, want] of [
  ['has nothing left to do', '', endInput, [0, null]],
  ['calls process.exit', `process.stdin.on('end', () => process.exit(3))`, endInput, [3, null]],
  ['has an uncaught error', `process.stdin.on('end', () => missing())`, endInput, [1, null]],
  ['handles SIGTERM once', `process.once('SIGTERM', () => process.stdin.destroy())`, terminate, [0, null]],
  ['counts the listeners of SIGTERM', LAST_LISTENER, terminate, [5, null]],
]) {
  test(`a process that ${name} releases its leases and ends`, async (t) => {
    const { child, released } = await setUp(t, code);
    end(child);
    assert.deepEqual(await child.ended, want, child.log);
    await released();
  });
}

test('SIGTERM ends a process whose event loop is blocked', async (t) => {
  const { child } = await setUp(t, `process.stdin.on('end', () => { process.kill(process.pid); process.exit(3); })`);
  endInput(child);
  assert.deepEqual(await child.ended, [null, 'SIGTERM'], child.log);
});
