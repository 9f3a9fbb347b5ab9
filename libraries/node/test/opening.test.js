// The program with which the guide opens, and its doctor command, beside a node without a key and one with the key.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { promisify } from 'node:util';
import jwt from 'jsonwebtoken';
import { Revokd } from 'revokd';
import { freePort, patient, SECRET, sign, singleNode, start, stop, until } from './cluster.js';

const guide = readFileSync(process.env.REVOKD_GUIDE, 'utf8');
const block = (name) => /^```\w+\n(.*?)```/s.exec(guide.split(`<!-- ${name} -->\n`)[1])[1];

async function setUp(t, flags) {
  const [node, PORT] = [await singleNode(flags), await freePort()];
  mkdirSync('run', { recursive: true });
  writeFileSync('run/opening.mjs', patient(block('program')).replace('process.env.PORT', "$&, '127.0.0.1'"));
  const app = start(process.execPath, ['run/opening.mjs'], { env: { REVOKD_URL: node.url, SECRET, PORT } });
  t.after(() => Promise.all([app, node.child].map(stop)));
  const url = `http://127.0.0.1:${PORT}`;
  await until('the program', () => fetch(url).catch(() => assert.equal(app.exitCode, null, app.log)));

  const send = (path, token, form) => {
    const headers = { authorization: `Bearer ${token}`, connection: 'close' };
    return fetch(url + path, { headers, ...(form && { method: 'POST', body: new URLSearchParams(form) }) });
  };
  const post = async (path, token, form = {}) => (await send(path, token, form)).status;
  const login = async (password = 'tulip') => (await send('/login', '', { user: 'ann', password })).text();
  const statuses = (...tokens) => Promise.all(tokens.map(async (token) => (await send('/me', token)).status));
  return { node, url, post, login, statuses };
}

for (const flags of [['--no-issuer'], ['--jwt-secret-file', 'secret.txt']]) {
  test(`the opening of the guide, with ${flags[0]}`, async (t) => {
    const { node, url, post, login, statuses } = await setUp(t, flags);

    await t.test('the doctor finds no problem', async () => {
      const commands = block('doctor').replace('http://127.0.0.1:3000', url).replace(/^revokd /m, '"$REVOKD" ');
      const env = { PATH: process.env.PATH, REVOKD: process.env.REVOKD_BIN, REVOKD_URL: node.url };
      assert.match((await promisify(execFile)('sh', ['-ec', commands], { env })).stdout, /0 problems/);
    });

    await t.test('a login by JSON works, and one without a body is refused', async () => {
      const body = JSON.stringify({ user: 'ann', password: 'tulip' });
      const send = (init) => fetch(`${url}/login`, { method: 'POST', ...init });
      const token = await (await send({ body, headers: { 'content-type': 'application/json' } })).text();
      assert.deepEqual([...(await statuses(token)), (await send()).status], [200, 401]);
    });

    await t.test('a forged token logs nobody out', async () => {
      const token = await login();
      const forged = sign(jwt.decode(token), 'the secret of a stranger');
      for (const path of ['/logout', '/logout-everywhere', '/password']) assert.equal(await post(path, forged), 401);
      assert.deepEqual(await statuses(token), [200]);
    });

    for (const [path, elsewhere] of Object.entries({ '/logout': 200, '/logout-everywhere': 401 })) {
      await t.test(path, async () => {
        const [here, there] = [await login(), await login()];
        assert.deepEqual(await statuses(here, there), [200, 200]);
        assert.equal(await post(path, here), 204);
        assert.deepEqual(await statuses(here, there, await login()), [401, elsewhere, 200]);
      });
    }

    await t.test('a password reset logs out by the id', async () => {
      const token = await login();
      const other = new Revokd({ url: node.url, timeoutMs: 60_000 });
      await other.resetPassword('ann', () => {}).finally(() => other.close());
      await until('the logout', async () => (await statuses(token))[0] === 401);
      assert.deepEqual(await statuses(await login()), [200]);
    });

    await t.test('a password change needs the password, and keeps only this device', async () => {
      const [here, there] = [await login(), await login()];
      assert.equal(await post('/password', here, { current: 'tulip' }), 400);
      assert.equal(await post('/password', here, { current: 'wrong', password: 'rose' }), 403);
      assert.deepEqual(await statuses(here, there), [200, 200]);
      assert.equal(await post('/password', here, { current: 'tulip', password: 'rose' }), 204);
      assert.deepEqual(await statuses(here, there, await login(), await login('rose')), [200, 401, 401, 200]);
    });

    await t.test('in an outage the routes answer 503, and the password stays', async () => {
      const token = await login('rose');
      assert.deepEqual(await statuses(token), [200]);
      await stop(node.child);
      assert.equal(await post('/password', token, { current: 'rose', password: 'lily' }), 503);
      assert.equal(await post('/logout', token), 503);
      assert.equal(await post('/login', '', { user: 'ann', password: 'rose' }), 200);
    });
  });
}
