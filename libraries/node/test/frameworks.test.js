// Runs the code of the guide in each framework, against three real nodes with TLS. The steps build on each other.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { Revokd } from 'revokd';
import { testAdapters } from './adapters.js';
import { freePort, patient, REFRESH_SECRET, SECRET, setUpCluster, sign, start, stop, until } from './cluster.js';
import { testRefusals } from './refusals.js';
import { testRenewals } from './renewals.js';
import { testStrangers } from './strangers.js';
import { BearerUser, CookieUser, McpUser, SocketUser } from './users.js';

const kinds = {
  express: BearerUser,
  fastify: BearerUser,
  passport: BearerUser,
  nest: BearerUser,
  hono: BearerUser,
  authjs: CookieUser,
  'socket.io': SocketUser,
  mcp: McpUser,
};

/** Copies the applications to the directory "run", with the blocks of the guide in them. */
function writeApplications() {
  const guide = readFileSync(process.env.REVOKD_GUIDE, 'utf8');
  const blocks = guide.matchAll(/<!-- code (\S+) -->\n```js\n(.*?)```/gs);
  const code = new Map([...blocks].map(([, name, text]) => [name, text]));
  const [, first] = /<!-- program -->\n```js\n(.*?)```/s.exec(guide);
  code.set('client', first.match(/^import .* 'revokd';$|^const revokd = .*$/gm).join('\n'));
  mkdirSync('run', { recursive: true });
  for (const file of readdirSync('test/apps')) {
    const text = readFileSync(`test/apps/${file}`, 'utf8').replace(/\/\* guide: (.+?) \*\//g, (_, name) => {
      const found = code.get(name) ?? assert.fail(`the guide has no code "${name}"`);
      assert.ok(found.trim().split('\n').length <= 5, `${name} has more than five lines`);
      code.delete(name);
      return patient(found);
    });
    writeFileSync(`run/${file}`, text);
  }
  writeFileSync('run/first.js', patient(first).replace('process.env.PORT', "$&, '127.0.0.1'"));
  writeFileSync('run/double.js', /<!-- double -->\n```js\n(.*?)```/s.exec(guide)[1]);
  assert.deepEqual([...code.keys()], [], 'code of the guide that no application runs');
}

/** Expects a status. After a failure the library rests for a moment, so a user tries again after 503. */
async function expect(status, call) {
  const answer = await until(`an answer other than 503 to ${call}`, async () => {
    const answer = await call();
    return (answer.status !== 503 || status === 503) && answer;
  });
  assert.equal(answer.status, status, `${call}: ${JSON.stringify(answer.body)}`);
  return answer.body;
}

test('the frameworks', async (t) => {
  writeApplications();
  const cluster = await setUpCluster();
  const env = { REVOKD_URL_FILE: cluster.urlFile, SECRET, REFRESH_SECRET };
  const apps = Object.keys(kinds).map((name) => ({
    name,
    child: start(process.execPath, [`run/${name}.js`], { env }),
  }));
  const nodes = [];
  const other = new Revokd({ urlFile: cluster.urlFile, timeoutMs: 60_000, log() {} });
  t.after(() => Promise.all([...apps.map(({ child }) => child), ...nodes].map(stop)));
  for (const app of apps) app.user = new kinds[app.name](`http://127.0.0.1:${await app.child.line()}`);

  const each = (title, step) =>
    t.test(title, { concurrency: true }, (t) => Promise.all(apps.map((app) => t.test(app.name, () => step(app)))));
  const userOf = (name) => apps.find((app) => app.name === name).user;

  await each('no node at all', async ({ name, user, child }) => {
    const session = await user.login(`${name}-early`);
    assert.doesNotMatch(await expect(503, () => user.me(session)), /127\.0\.0\.1:|ECONNREFUSED/);
    await until('the reason in the log', () => /revokd: .*ECONNREFUSED/.test(child.log));
    await expect(401, () => user.me(user.forge(session)));
    await expect(401, () => user.me(undefined));
  });

  nodes.push(...[0, 1, 2].map(cluster.start));
  await until('the cluster', () => other.revoke(sign({ sub: 'first' }), { ack: 'all' }).catch(() => undefined));

  await each('login, renewal and logout', async ({ name, user }) => {
    const [session, second] = [await user.login(name), await user.login(name)];
    for (let i = 0; i < 3; i++) assert.deepEqual(await expect(200, () => user.me(session)), { user: name });
    await expect(401, () => user.me(user.forge(session)));
    const renewed = await expect(200, () => user.renew(session));
    await expect(200, () => user.me(renewed));
    await expect(200, () => user.logout(renewed));
    await expect(401, () => user.me(renewed));
    await expect(401, () => user.renew(session));
    await expect(200, () => user.me(second));
  });

  await each('a changed password', async ({ name, user }) => {
    const [here, there] = [await user.login(`${name}-2`), await user.login(`${name}-2`)];
    const renewed = await expect(200, () => user.renew(there));
    await expect(200, () => user.me(there));
    await expect(200, () => user.password(here));
    const next = await user.login(`${name}-2`);
    for (const session of [there, renewed]) await expect(401, () => user.me(session));
    await expect(401, () => user.renew(there));
    await expect(200, () => user.me(here));
    await expect(200, () => user.renew(here));
    await expect(200, () => user.me(next));
  });

  await each('a block by another process', async (app) => {
    const { name, user } = app;
    const session = await user.login(`${name}-3`);
    await expect(200, () => user.me(session));
    await other.blockUser(`${name}-3`);
    await until('the refusal', async () => (await user.me(session)).status === 401);
    const lifted = await other.unblockUser(`${name}-3`);
    await expect(200, () => user.me(session, lifted.after));
    const { after } = await other.blockUser(`${name}-3`);
    await expect(401, () => user.me(session, after));
    app.blocked = { session, after };
  });

  await t.test('the other kinds of logout', async () => {
    const user = userOf('express');
    for (const kind of ['logout', 'sid', 'everywhere', 'reset']) {
      const [here, there] = [await user.login(kind), await user.login(kind)];
      await expect(200, () => user.post(kind, here));
      const next = await user.login(kind);
      await expect(401, () => user.me(here));
      await expect(401, () => user.renew(here));
      await expect(['logout', 'sid'].includes(kind) ? 200 : 401, () => user.me(there));
      await expect(200, () => user.me(next));
    }
    const [admin, suspect] = [await user.login('admin'), await user.login('suspect')];
    await expect(200, () => user.post('block', admin, { other: 'suspect' }));
    await expect(401, () => user.me(suspect));
    await expect(200, () => user.post('unblock', admin, { other: 'suspect' }));
    await expect(200, () => user.me(suspect));
    await expect(400, () => user.post('block', admin, {}));
    await expect(400, () => user.post('logout', admin, { refresh: 'no.real.token' }));
    await expect(401, () => user.me(admin));
  });

  await t.test('tabs that rotate together go on, and an older token ends the session', async () => {
    const user = userOf('passport');
    const rotate = ({ refresh }) => user.post('rotate', undefined, { refresh });
    const [first, second] = [await user.login('tabs'), await user.login('tabs')];
    const tabs = await Promise.all([1, 2, 3, 4].map(() => expect(200, () => rotate(first))));
    const latest = await expect(200, () => rotate(tabs[2]));
    await expect(200, () => user.me(latest));
    for (const { refresh } of [first, latest]) await expect(401, () => user.me({ access: refresh }));
    await expect(401, () => rotate(first));
    for (const session of [first, latest]) await expect(401, () => user.me(session));
    await expect(401, () => rotate(latest));
    await expect(200, () => rotate(second));
  });

  await t.test('socket.io disconnects, also after a recovery', async () => {
    const user = userOf('socket.io');
    const event = (socket, ...names) => new Promise((resolve) => names.forEach((name) => socket.once(name, resolve)));
    for (const revoked of ['while connected', 'while away', 'after the recovery']) {
      const session = await user.login('talker');
      const socket = await until('a connection', async () => {
        const socket = user.connect(session);
        return !((await event(socket, 'hello', 'connect_error')) instanceof Error) && socket;
      });
      if (revoked !== 'while connected') {
        await Promise.all([event(socket, 'disconnect'), socket.io.engine.close()]);
        await expect(200, () => user.me(session)); // by now the server has noticed it
        if (revoked === 'while away') await expect(200, () => user.logout(session));
        socket.connect();
      }
      const gone = event(socket, 'disconnect', 'connect_error');
      if (revoked === 'while away') socket.emit('me', () => assert.fail('a revoked socket was served'));
      if (revoked === 'after the recovery') assert.deepEqual(await socket.emitWithAck('me'), { user: 'talker' });
      if (revoked !== 'while away') await other.revoke(session.access);
      const reason = await gone;
      assert.equal(reason.data?.status ?? reason, revoked === 'while away' ? 401 : 'io server disconnect', revoked);
      assert.equal(socket.recovered, revoked === 'after the recovery');
      socket.close();
    }
  });

  await t.test('MCP cuts a running stream', async () => {
    const user = userOf('mcp');
    const session = await user.login('agent');
    const stream = await expect(200, () => user.call(session, 'endless'));
    const reader = stream.getReader();
    assert.match(Buffer.from((await reader.read()).value).toString(), /progress/);
    const cut = assert.rejects(async () => {
      while (!(await reader.read()).done);
    });
    await other.revoke(session.access);
    await cut;
  });

  await t.test('tokens without a session, in a process that hears of nothing but its own writes', async () => {
    const deaf = new Revokd({ urlFile: cluster.urlFile, timeoutMs: 60_000, follower: false, maxLagMs: 300_000 });
    const active = (tokens) => Promise.all(tokens.map(async (token) => (await deaf.check(token)).verdict === 'active'));
    for (const [method, left] of Object.entries({
      logout: [false, false, true],
      logoutEverywhere: [false, false, false],
      logoutOtherDevices: [true, true, false],
    })) {
      const tokens = [0, 1, 2].map(() => sign({ sub: method }));
      assert.deepEqual(await active(tokens), [true, true, true]);
      await deaf[method](tokens[0], { refreshToken: tokens[1], reason: 'pasword_changed' });
      assert.deepEqual(await active([sign({ sub: method }), ...tokens]), [true, ...left], method);
    }
    await assert.rejects(deaf.logoutEverywhere(sign({ sub: undefined, account: 7 })), /--user-claim/);
    deaf.close();
  });

  await t.test('the first example of the guide', async (t) => {
    const port = await freePort();
    const child = start(process.execPath, ['run/first.js'], { env: { ...env, PORT: port } });
    t.after(() => stop(child));
    const send = (method, path, token) =>
      fetch(`http://127.0.0.1:${port}${path}`, { method, headers: { authorization: `Bearer ${token}` } });
    await until('the example', () => send('GET', '/me', '').catch(() => assert.equal(child.exitCode, null, child.log)));
    const token = sign({ sub: 'reader' });
    await expect(200, () => send('GET', '/me', token));
    await expect(204, () => send('POST', '/logout', token));
    await expect(401, () => send('GET', '/me', token));
  });

  await t.test('the tests of the guide', async () => {
    const child = start(process.execPath, ['run/double.js'], { env: {} });
    assert.deepEqual(await child.ended, [0, null], child.log);
  });

  await testStrangers(t);
  await testAdapters(t, other);
  await testRefusals(t, other);
  await testRenewals(t, cluster.urlFile, other);

  // Whichever node an application uses, it dies.
  for (const dead of [0, 1, 2]) {
    await until('all nodes', () => other.revoke(sign({ sub: 'all' }), { ack: 'all' }).catch(() => undefined));
    await stop(nodes[dead]);
    await each(`node ${dead + 1} is dead`, async ({ name, user, blocked }) => {
      await expect(401, () => user.me(blocked.session, blocked.after));
      const session = await user.login(`${name}-4`);
      await expect(200, () => user.me(session));
      await expect(200, () => user.logout(session));
      await expect(401, () => user.me(session));
    });
    if (dead < 2) await once((nodes[dead] = cluster.start(dead)), 'spawn');
  }

  await Promise.all(nodes.map(stop));
  await each('all nodes are dead', async ({ name, user, blocked }) => {
    const session = await user.login(`${name}-5`);
    await expect(503, () => user.me(session));
    for (const call of [user.renew, user.logout]) {
      const body = await expect(503, () => call.call(user, session));
      assert.doesNotMatch(body ?? '', /127\.0\.0\.\d:|ECONNREFUSED/);
    }
    assert.notEqual((await user.me(blocked.session)).status, 200);
  });

  await each('no refusal has logged a stack', ({ child }) => {
    assert.doesNotMatch(child.log, /(Revoked|Reused|Unknown)Error.*\n\s+at |been revoked.*\n\s+at /);
  });
});
