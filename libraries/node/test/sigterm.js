// What a deployment does to the whole programs of the guides and examples.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { freePort, patient, REFRESH_SECRET, SECRET, start, stop, until } from './cluster.js';
import { leasingNode } from './leasing.js';

/**
 * Runs `code` as `file`, and sends it SIGTERM during a request. `request` takes the program's URL, and sends a new
 * token each time. `prepare` may open connections that stay.
 */
export async function testSigterm(t, file, code, request, prepare = () => {}) {
  const [node, PORT] = [await leasingNode(t), await freePort()];
  const onLoopback = patient(code).replace('listen(process.env.PORT', "$&, '127.0.0.1'");
  writeFileSync(file, `${onLoopback}\nsetInterval(() => {}, 1000); // stands for a pool of connections`);
  const env = { REVOKD_URL: `http://${node.address}`, SECRET, REFRESH_SECRET, PORT };
  const app = start(process.execPath, [file], { env });
  t.after(() => stop(app));
  const url = `http://127.0.0.1:${PORT}`;
  const listens = () => fetch(url, { headers: { connection: 'close' } }).then(Boolean, () => false);
  await until('the program', () => (assert.equal(app.exitCode, null, app.log), listens()));
  await prepare(url);
  // A request that never ends stands for a stream.
  const endless = connect(PORT, '127.0.0.1').on('error', () => {});
  t.after(() => endless.destroy());
  endless.write('GET / HTTP/1.1\r\n');
  assert.equal((await request(url)).status, 200);
  const id = await node.leased();

  let open;
  node.gate = new Promise((resolve) => (open = resolve));
  const { checks } = node;
  const underWay = request(url);
  await until('the check', () => node.checks > checks);
  app.kill('SIGTERM');
  await until('the end of listening', async () => !(await listens()));
  open();
  assert.equal((await underWay).status, 200);
  await until('the end', () => app.exitCode !== null || app.signalCode);
  assert.deepEqual(await app.ended, [0, null], app.log);
  await until('the release', () => node.released.includes(id));
}
