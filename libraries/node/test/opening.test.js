// The program with which the guide opens, and its doctor command, beside a node without a key and one with the key.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import jwt from 'jsonwebtoken';
import { Revokd } from 'revokd';
import { freePort, patient, REFRESH_SECRET, SECRET, sign, singleNode, start, stop, until } from './cluster.js';
import { testSigterm } from './sigterm.js';

const guide = readFileSync(process.env.REVOKD_GUIDE, 'utf8');
const block = (name) => /^```\w+\n(.*?)```/s.exec(guide.split(`<!-- ${name} -->\n`)[1])[1];

/** After /hold, the program's next call of `matches` waits for /release. /held responds when that call has begun. */
const SLOW_HASH = `
  let hold, begin, release;
  const [held, released] = [new Promise((r) => (begin = r)), new Promise((r) => (release = r))];
  async function matches(...args) {
    if (hold) await ((hold = false), begin(), released);
    return matchesAtOnce(...args);
  }
  app.post('/hold', (req, res) => res.json((hold = true)));
  app.post('/held', (req, res) => held.then(() => res.end()));
  app.post('/release', (req, res) => res.end(release()));
`;

async function setUp(t, flags) {
  const [node, PORT] = [await singleNode(flags), await freePort()];
  mkdirSync('run', { recursive: true });
  const program = patient(block('program'))
    .replace('process.env.PORT', "$&, '127.0.0.1'")
    .replace('const matches =', 'const matchesAtOnce =')
    .replace("app.post('/login'", `${SLOW_HASH}$&`);
  writeFileSync('run/opening.mjs', program);
  const env = { REVOKD_URL: node.url, SECRET, REFRESH_SECRET, PORT };
  const app = start(process.execPath, ['run/opening.mjs'], { env });
  t.after(() => Promise.all([app, node.child].map(stop)));
  const url = `http://127.0.0.1:${PORT}`;
  await until('the program', () => fetch(url).catch(() => assert.equal(app.exitCode, null, app.log)));

  const send = (path, token, form) => {
    const headers = { authorization: `Bearer ${token}`, connection: 'close' };
    return fetch(url + path, { headers, ...(form && { method: 'POST', body: new URLSearchParams(form) }) });
  };
  const post = async (path, token, form = {}) => (await send(path, token, form)).status;
  const tokens = async (path, form) => {
    const response = await send(path, '', form);
    return response.ok ? response.json() : { status: response.status };
  };
  const session = (password = 'tulip') => tokens('/login', { user: 'ann', password });
  const login = async (password) => (await session(password)).access;
  const refresh = (old) => tokens('/refresh', { refresh: old.refresh });
  const statuses = (...tokens) => Promise.all(tokens.map(async (token) => (await send('/me', token)).status));
  return { node, url, post, session, login, refresh, statuses };
}

/** Runs the guide's line that calls this method for ann, with a client of its own. */
async function byId(node, method) {
  const line = new RegExp(`^await (revokd\\.${method}.*)`, 'm').exec(block('by id'))[1];
  const revokd = new Revokd({ url: node.url, timeoutMs: 60_000 });
  await new Function('revokd', 'id', 'save', `return ${line}`)(revokd, 'ann', () => {}).finally(() => revokd.close());
}

for (const flags of [['--no-issuer'], ['--jwt-secret-file', 'secret.txt', '--jwt-secret-file', 'refresh.txt']]) {
  test(`the opening of the guide, with ${flags[0]}`, async (t) => {
    const { node, url, post, session, login, refresh, statuses } = await setUp(t, flags);

    await t.test('the doctor finds no problem', async () => {
      const commands = block('doctor').replace('http://127.0.0.1:3000', url).replace(/^revokd /m, '"$REVOKD" ');
      const env = { PATH: process.env.PATH, REVOKD: process.env.REVOKD_BIN, REVOKD_URL: node.url };
      const first = await session();
      Object.assign(env, { LAPTOP: first.access, REFRESH: first.refresh, PHONE: await login() });
      assert.match((await promisify(execFile)('sh', ['-ec', commands], { env })).stdout, /0 problems/);
    });

    await t.test('a login by JSON works, and one without a body is refused', async () => {
      const body = JSON.stringify({ user: 'ann', password: 'tulip' });
      const send = (init) => fetch(`${url}/login`, { method: 'POST', ...init });
      const { access } = await (await send({ body, headers: { 'content-type': 'application/json' } })).json();
      assert.deepEqual([...(await statuses(access)), (await send()).status], [200, 401]);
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

    await t.test('only a refresh token refreshes, and its reuse ends the session', async () => {
      const stolen = await session();
      const latest = await refresh(await refresh(stolen));
      assert.deepEqual(await statuses(latest.access, latest.refresh), [200, 401]);
      for (const old of [{ refresh: latest.access }, stolen, latest]) assert.equal((await refresh(old)).status, 401);
      assert.deepEqual(await statuses(latest.access), [401]);
    });

    await t.test('a ban rejects later logins too, until it is lifted', async () => {
      const before = await session();
      assert.deepEqual(await statuses(before.access), [200]);
      await byId(node, 'blockUser');
      assert.deepEqual(await statuses(before.access, await login()), [401, 401]);
      assert.equal((await refresh(before)).status, 401);
      await byId(node, 'unblockUser');
      assert.deepEqual(await statuses(before.access, (await refresh(before)).access), [200, 200]);
    });

    await t.test('a password reset logs out by the id', async () => {
      const before = await session();
      await byId(node, 'resetPassword');
      assert.deepEqual(await statuses(before.access, await login()), [401, 200]);
      assert.equal((await refresh(before)).status, 401);
    });

    await t.test('a password change needs the password, and keeps only this device', async () => {
      const [here, there] = [await login(), await login()];
      assert.equal(await post('/password', here, { current: 'tulip' }), 400);
      assert.equal(await post('/password', here, { current: 'wrong', password: 'rose' }), 403);
      assert.deepEqual(await statuses(here, there), [200, 200]);
      assert.equal(await post('/password', here, { current: 'tulip', password: 'rose' }), 204);
      assert.deepEqual(await statuses(here, there, await login(), await login('rose')), [200, 401, 401, 200]);
    });

    await t.test('a login with the old password fails, also if it is too slow for the second logout', async () => {
      const here = await login('rose');
      await post('/hold');
      const slow = session('rose');
      await post('/held');
      const longEnough = sleep(2100);
      assert.equal(await post('/password', here, { current: 'rose', password: 'iris' }), 204);
      await longEnough;
      await post('/release');
      assert.deepEqual(await slow, { status: 401 });
      assert.equal(await post('/password', here, { current: 'iris', password: 'rose' }), 204);
    });

    await t.test('in an outage the routes answer 503, and the password stays', async () => {
      const { access: token, ...rest } = await session('rose');
      assert.deepEqual(await statuses(token), [200]);
      await stop(node.child);
      assert.equal(await post('/password', token, { current: 'rose', password: 'lily' }), 503);
      assert.equal(await post('/logout', token), 503);
      assert.equal((await refresh(rest)).status, 503);
      assert.equal(await post('/login', '', { user: 'ann', password: 'rose' }), 200);
    });
  });
}

const example = readFileSync(join(process.env.REVOKD_GUIDE, '../../../examples/express/app.js'), 'utf8');

for (const [file, code, secret] of [
  ['guide.mjs', block('program'), SECRET],
  ['express.cjs', example, 'super-secret'],
]) {
  test(`at SIGTERM, ${file} finishes its requests, releases its lease and ends`, (t) => {
    mkdirSync('run', { recursive: true });
    const headers = () => ({ authorization: `Bearer ${sign({ sub: 'ann', id: 1 }, secret)}`, connection: 'close' });
    return testSigterm(t, `run/${file}`, code, (url) => fetch(`${url}/me`, { headers: headers() }));
  });
}
