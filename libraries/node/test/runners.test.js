// Runs test/runners/suite.cjs in each test runner.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { after, test } from 'node:test';
import { SECRET, singleNode, start, stop } from './cluster.js';

const node = await singleNode();
const silent = createServer().listen(0, '127.0.0.1');
await once(silent, 'listening');
after(() => (silent.close().closeAllConnections(), stop(node.child)));
const env = { SECRET, NODE_URL: node.url, SILENT_URL: `http://127.0.0.1:${silent.address().port}` };

const jest = ['node_modules/jest/bin/jest.js', '-i', '--transform={}', '--testTimeout=120000', '--testRegex'];
for (const args of [
  ['test/runners/node.js'],
  ['test/runners/node.cjs'],
  ['--experimental-vm-modules', ...jest, 'runners/jest\\.js$'],
  [...jest, 'runners/jest\\.cjs$'],
  ['node_modules/vitest/vitest.mjs', 'run', '--testTimeout=120000', 'test/runners/vitest.test.js'],
]) {
  test(args.at(-1), { timeout: 300_000 }, async (t) => {
    const child = start(process.execPath, args, { env: { ...env, NO_COLOR: '1' } });
    t.after(() => stop(child));
    child.stdout.on('data', (data) => (child.log += data));
    await child.ended;
    assert.equal(child.exitCode, 0, child.log);
    assert.match(child.log, /pass 3|3 passed/);
  });
}
