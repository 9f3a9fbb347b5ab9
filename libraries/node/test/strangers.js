// Forged tokens at the routes of the guide and of examples/express, with and without a key at the node.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort, REFRESH_SECRET, SECRET, sign, singleNode, start, stop, until } from './cluster.js';

const forge = (token) => sign(JSON.parse(Buffer.from(token.split('.')[1], 'base64url')), 'the secret of a stranger');

/** Returns a function that calls a route. Without a body it uses GET. */
const callerOf =
  (port) =>
  async (path, { access }, body) => {
    const headers = { authorization: `Bearer ${access}`, 'content-type': 'application/json' };
    const init = { method: body ? 'POST' : 'GET', headers, body: JSON.stringify(body) };
    const response = await fetch(`http://127.0.0.1:${port}/${path}`, init);
    return response.ok && { ...(await response.json().catch(() => ({}))) };
  };

async function testGuide(call) {
  const [victim, stranger] = [await call('login', {}, { user: 'victim' }), await call('login', {}, { user: 'eve' })];
  const forged = { access: forge(victim.access), refresh: forge(victim.refresh) };
  for (const path of ['refresh', 'rotate', 'logout', 'everywhere', 'password']) {
    assert.equal(await call(path, forged, forged), false, path);
  }
  for (const verify of [false, true]) {
    const own = await call('login', {}, { user: 'eve' });
    assert.equal(!!(await call('logout', own, { ...forged, verify })), verify);
    assert.equal(await call('me', own, {}), false);
  }
  const other = await call('login', {}, { user: 'eve' });
  assert.ok(await call('password', stranger, { refresh: forge(other.refresh), verify: true }));
  assert.equal(await call('me', other, {}), false, 'a forged token exempts nothing');

  assert.ok(await call('refresh', {}, victim));
  const renewed = await call('rotate', {}, victim);
  assert.ok(await call('me', renewed, {}));
  const refresh = sign({ sub: 'victim', sid: randomUUID() }, REFRESH_SECRET);
  assert.ok(await call('logout', renewed, { refresh, verify: true }));
  for (const one of [renewed, { refresh }]) assert.equal(await call('refresh', {}, one), false);
}

async function testFirst(call) {
  const access = sign({ sub: 'reader' });
  assert.equal(await call('logout', { access: forge(access) }, {}), false);
  assert.ok(await call('me', { access }));
  assert.ok(await call('logout', { access }, {}));
  assert.equal(await call('me', { access }), false);
}

async function testExample(call) {
  const victim = await call('login', {}, { name: 'ann', password: 'tulip' });
  const forged = { access: forge(victim.access), refresh: forge(victim.refresh), password: 'new' };
  for (const path of ['refresh', 'logout', 'logout-everywhere', 'password']) {
    assert.equal(await call(path, forged, forged), false, path);
  }
  assert.ok(await call('me', victim));
}

/** It needs the applications in the directory "run". */
export async function testStrangers(t) {
  copyFileSync(join(process.env.REVOKD_GUIDE, '../../../examples/express/app.js'), 'run/example.cjs');
  const files = { access: 'super-secret', refresh: 'refresh-secret' }; // of the example
  const keys = ['secret.txt', 'refresh.txt', 'access', 'refresh'].flatMap((file) => ['--jwt-secret-file', file]);

  for (const [title, flags] of Object.entries({ 'without a key': ['--no-issuer'], 'with the keys': keys })) {
    await t.test(`forged tokens, and a node ${title}`, async (t) => {
      const node = await singleNode(flags, files);
      t.after(() => stop(node.child));
      const apps = { 'passport.js': testGuide, 'first.js': testFirst, 'example.cjs': testExample };
      const runs = Object.entries(apps).map(async ([file, run]) => {
        const env = { REVOKD_URL: node.url, SECRET, REFRESH_SECRET, PORT: await freePort() };
        const child = start(process.execPath, [`run/${file}`], { env });
        t.after(() => stop(child));
        const port = run === testGuide ? await child.line() : env.PORT;
        const ended = () => assert.equal(child.exitCode, null, child.log);
        await until(file, () => fetch(`http://127.0.0.1:${port}`).catch(ended));
        await run(callerOf(port));
      });
      await Promise.all(runs);
    });
  }
}
