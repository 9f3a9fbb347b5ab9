// examples/express of a release. "check released" puts this file among the tests of that release.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { freePort, start, stop, until } from './cluster.js';

test('the example logs in, renews and logs out', async (t) => {
  const [cwd, address, PORT] = [mkdtempSync(join(tmpdir(), 'revokd-node-')), await freePort(), await freePort()];
  const args = ['agent', '--data-dir', 'data', '--api-addr', `127.0.0.1:${address}`];
  for (const secret of ['super-secret', 'refresh-secret']) {
    writeFileSync(join(cwd, secret), secret);
    args.push('--jwt-secret-file', secret);
  }
  const [REVOKD_URL, base] = [address, PORT].map((port) => `http://127.0.0.1:${port}`);
  const node = start(process.env.REVOKD_BIN, args, { cwd, env: { HOME: cwd } });
  const app = start(process.execPath, ['example.cjs'], { env: { REVOKD_URL, PORT } });
  t.after(() => Promise.all([node, app].map(stop)).then(() => rmSync(cwd, { recursive: true })));
  const reach = (url, child) => fetch(url).catch(() => assert.equal(child.exitCode, null, child.log));
  await until('both', async () => (await reach(`${REVOKD_URL}/readyz`, node))?.ok && reach(base, app));

  async function expect(status, path, { access }, body) {
    const headers = { authorization: `Bearer ${access}`, 'content-type': 'application/json' };
    const response = await fetch(base + path, { method: body ? 'POST' : 'GET', headers, body: JSON.stringify(body) });
    assert.equal(response.status, status, path);
    return response.json();
  }
  for (const logout of ['/logout', '/logout-everywhere']) {
    const first = await expect(200, '/login', {}, { name: 'ann', password: 'tulip' });
    const tokens = await expect(200, '/refresh', {}, first);
    await expect(200, '/me', tokens);
    await expect(200, logout, tokens, tokens);
    await expect(401, '/me', tokens);
    await expect(401, '/refresh', {}, tokens);
  }
});
