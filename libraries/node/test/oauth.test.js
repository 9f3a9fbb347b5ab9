// Auth.js and next-auth 4, with real OAuth logins and without a database, against a real node.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { Auth } from '@auth/core';
import { decode, encode, getToken } from '@auth/core/jwt';
import { getRequestListener } from '@hono/node-server';
import express from 'express';
import { Revokd } from 'revokd';
import { checkSession, logoutOtherDevices, protect, unavailable } from 'revokd/authjs';
import { protectGetServerSession, protectGetToken } from 'revokd/authjs';
import { Browser, startProvider } from './browser.js';
import { SECRET, singleNode, stop, withoutWaiting } from './cluster.js';

const require = createRequire(import.meta.url);
const { default: NextAuth, getServerSession } = require('next-auth/next');
const jwt4 = require('next-auth/jwt');

const client = { clientId: 'app', clientSecret: 'secret', checks: ['state', 'pkce'] };

const versions = {
  'Auth.js': {
    provider: (id, issuer) => ({ id, name: id, type: 'oidc', issuer, ...client }),
    handler: (config) =>
      getRequestListener((request) => Auth(request, { ...config, trustHost: true, basePath: '/api/auth' }), {
        overrideGlobalObjects: false,
        errorHandler: ({ status }) => new Response('', { status }),
      }),
    token: ({ cookie }, get = getToken, raw) => get({ req: { headers: { cookie } }, secret: SECRET, raw }),
    jwt: { decode, encode, getToken },
    cookie: 'authjs.session-token',
    decodeParams: ({ cookies }, salt = 'authjs.session-token') => ({ token: cookies[salt], secret: SECRET, salt }),
    sub: (user) => `local:${user}`,
  },
  'next-auth 4': {
    provider: (id, issuer) => ({
      ...client,
      id,
      name: id,
      type: 'oauth',
      wellKnown: `${issuer}/.well-known/openid-configuration`,
      httpOptions: { timeout: 120_000 },
      idToken: true,
      profile: ({ sub, name }) => ({ id: sub, name }),
    }),
    // What Next.js hands to an API route.
    handler: (config) =>
      express.Router().use(express.urlencoded({ extended: false }), ({ method, headers, body, path, query }, res) => {
        const pairs = (headers.cookie ?? '').split('; ').map((pair) => pair.split('=').map(decodeURIComponent));
        const cookies = Object.fromEntries(pairs);
        const nextauth = path.split('/').slice(3);
        const request = { method, headers, body, cookies, query: { ...query, nextauth } };
        return NextAuth(request, res, config).catch(({ status }) => res.sendStatus(status ?? 500));
      }),
    token: ({ cookies }, get = jwt4.getToken, raw) => get({ req: { cookies, headers: {} }, secret: SECRET, raw }),
    jwt: jwt4,
    cookie: 'next-auth.session-token',
    decodeParams: ({ cookies }) => ({ token: cookies['next-auth.session-token'], secret: SECRET }),
    sub: (user) => user,
  },
};

// Only Auth.js 0.41 is installed with @auth/express.
const { ExpressAuth, getSession } = await import('@auth/express').catch(() => ({}));
if (ExpressAuth) {
  const handler = (config) =>
    express
      .Router()
      .use('/api/auth', ExpressAuth({ ...config, trustHost: true }))
      .get('/page', async (req, res) => res.json(await getSession(req, { ...config, trustHost: true })))
      .use((error, req, res, next) => (error.status ? res.sendStatus(error.status) : next(error)));
  versions['@auth/express'] = { ...versions['Auth.js'], handler, sub: (user) => `local:${user}` };
}

test('OAuth logins', async (t) => {
  const [node, provider] = await Promise.all([singleNode(), startProvider(t)]);
  const revokd = new Revokd({ url: node.url, timeoutMs: 60_000, maxLagMs: 0, log() {} });
  t.after(() => Promise.all([revokd.close(), stop(node.child)]));

  /** Returns a client that fails as in an outage while its member `down` is set. */
  function flaky() {
    const client = { down: false };
    const gone = withoutWaiting(new Revokd({ url: 'http://127.0.0.1:1', log() {} }));
    for (const name of ['checkClaims', 'revokeSession']) {
      client[name] = (...args) => (client.down ? gone : revokd)[name](...args);
    }
    return Object.assign(client, { ready: () => (client.down ? gone.ready(0) : revokd.ready()) });
  }

  /** `profile` goes to the providers, and `own` to the configuration. */
  async function serve(t, version, { profile, ...own } = {}, through = revokd) {
    const errors = [];
    const logger = { error: (...args) => errors.push(inspect(args, { depth: 5 })), warn() {} };
    const providers = ['local', 'second'].map((id) => ({
      ...version.provider(id, provider.issuer),
      ...(profile && { profile }),
    }));
    const config = protect(through, { providers, secret: SECRET, logger, ...own });
    const server = express().use(version.handler(config)).listen(0, '127.0.0.1');
    server.keepAliveTimeout = 0;
    await once(server, 'listening');
    t.after(() => server.close().closeAllConnections());
    const base = (process.env.NEXTAUTH_URL = `http://127.0.0.1:${server.address().port}`);
    return { base, config, errors, login: (user, id) => new Browser(base).login(provider, user, id) };
  }

  for (const [name, version] of Object.entries(versions)) {
    const users = (...browsers) => Promise.all(browsers.map((browser) => browser.user()));
    const [ann, bob, cyd] = ['ann', 'bob', 'cyd'].map((user) => `${user}-${name.slice(0, 4)}`);

    await t.test(`${name}: logouts reach every device and every copy, and log no stack`, async (t) => {
      const { login, errors } = await serve(t, version);
      const [laptop, phone, tablet, other] = [await login(ann), await login(ann), await login(ann), await login(bob)];
      const thief = tablet.copy();
      assert.deepEqual(await users(laptop, phone, tablet, thief), [ann, ann, ann, ann]);

      await tablet.submit('/api/auth/signout');
      assert.equal((await checkSession(revokd, await version.token(thief))).verdict, 'revoked');
      assert.deepEqual(await users(laptop, phone, thief), [ann, ann, undefined]);
      assert.equal(await version.token(thief), null, 'the cookie is deleted');

      await logoutOtherDevices(revokd, await version.token(laptop));
      assert.deepEqual(await users(laptop, phone), [ann, undefined]);

      const again = await login(ann);
      const { sub } = await version.token(again);
      assert.equal(sub, version.sub(ann));
      await revokd.logoutUser(sub);
      assert.deepEqual(await users(laptop, again, other, await login(ann)), [undefined, undefined, bob, ann]);

      await revokd.blockUser(version.sub(bob));
      assert.deepEqual(await users(other, await login(bob)), [undefined, undefined]);
      assert.doesNotMatch(errors.join('\n'), /\bat .*:\d+:\d+/);
    });

    await t.test(`${name}: the application's callbacks run, and not for a revoked session`, async (t) => {
      const callbacks = {
        signIn: ({ user }) => user.name !== 'stranger',
        jwt: ({ token, user }) => (user ? { ...token, sub: user.id } : token),
        session: ({ token }) => ({ user: { name: token?.sub ?? 'anybody' } }),
      };
      const { login } = await serve(t, version, { callbacks });
      const [browser, stranger] = [await login(cyd), await login('stranger')];
      assert.deepEqual(await users(browser, stranger), [version.sub(cyd), undefined]);
      await revokd.blockUser(version.sub(cyd));
      assert.equal(await browser.user(), undefined);
    });

    await t.test(`${name}: the application's jwt callback ends a session with null`, async (t) => {
      let banned = false;
      const { login } = await serve(t, version, { callbacks: { jwt: ({ token }) => (banned ? null : token) } });
      const browser = await login('joe');
      assert.equal(await browser.user(), 'joe');
      banned = true;
      assert.deepEqual([await browser.user(), await version.token(browser)], [undefined, null]);
    });

    await t.test(`${name}: the replacements for getToken and decode`, async (t) => {
      const browser = await (await serve(t, version)).login('hal');
      const down = { checkClaims: async () => ({ verdict: 'unknown', cause: 'unanswered', message: '' }) };
      const ways = [
        (client) => version.token(browser, protectGetToken(client, version.jwt.getToken)),
        (client) => protectGetToken(client, version.jwt.decode)(version.decodeParams(browser)),
      ];
      for (const read of ways) assert.equal((await read(revokd)).name, 'hal');
      for (const read of ways) await assert.rejects(read(down), { status: 503 });
      await browser.copy().submit('/api/auth/signout');
      for (const read of ways) assert.equal(await read(revokd), null);
      assert.equal(typeof (await version.token(browser, protectGetToken(down, version.jwt.getToken), true)), 'string');
    });

    await t.test(`${name}: with a database, a revoked cookie links no account to its user`, async (t) => {
      const links = {};
      const adapter = {
        createUser: (user) => ({ ...user, id: `${ann}/${user.name}` }),
        getUser: (id) => ({ id, name: id }),
        getUserByAccount: () => null,
        getUserByEmail: () => null,
        linkAccount: ({ providerAccountId, userId }) => void (links[providerAccountId] = userId.split('/')[1]),
      };
      const own = { adapter, session: { strategy: 'jwt' } };
      await assert.rejects(serve(t, version, own), /jwt: \{ decode \}/);
      protect(revokd, { ...own, providers: [{ type: 'email' }, () => ({ type: 'credentials' })] }); // These link none.

      const client = flaky();
      const { login } = await serve(t, version, { ...own, jwt: { decode: version.jwt.decode } }, client);
      const browser = await login('ida');
      client.down = true;
      await browser.login(provider, 'in an outage', 'second');
      client.down = false;
      await browser.copy().login(provider, 'before', 'second');
      await revokd.blockUser(`${ann}/ida`);
      assert.equal(await browser.copy().user(), undefined);
      await browser.copy().submit('/api/auth/signout'); // counts although the user is blocked
      await revokd.unblockUser(`${ann}/ida`);
      await browser.login(provider, 'after', 'second');
      assert.deepEqual(links, { ida: 'ida', before: 'ida', after: 'after' });
    });

    await t.test(`${name}: an id from the application stays`, async (t) => {
      for (const callbacks of [
        { signIn: ({ user }) => Boolean((user.id = 'row-7')) },
        { jwt: ({ token, user }) => (user ? { ...token, sub: 'row-7' } : token) },
      ]) {
        const { login } = await serve(t, version, { callbacks });
        assert.equal((await version.token(await login('dan'))).sub, 'row-7');
      }
    });

    await t.test(`${name}: in an outage a session and a sign-out fail, and the cookie stays`, async (t) => {
      const [client, signOut] = [flaky(), t.mock.fn()];
      const browser = await (await serve(t, version, { events: { signOut } }, client)).login('eve');
      const [thief, token] = [browser.copy(), await version.token(browser)];
      client.down = true;
      assert.equal((await unavailable(client, token)).status, 503);
      assert.equal((await browser.send('/api/auth/session')).status, 503);
      if (name === '@auth/express') assert.equal((await browser.send('/page')).status, 503);
      assert.equal((await browser.submit('/api/auth/signout')).status, 503);
      assert.deepEqual([await version.token(browser), signOut.mock.callCount()], [token, 0]);

      client.down = false;
      assert.equal(await browser.user(), 'eve');
      await browser.submit('/api/auth/signout');
      assert.deepEqual([await users(browser, thief), signOut.mock.callCount()], [[undefined, undefined], 1]);
    });

    await t.test(`${name}: a login by credentials needs a stable id`, async (t) => {
      const id = randomUUID();
      const fromRow = { jwt: ({ token, user }) => (user ? { ...token, sub: user._id } : token) };
      for (const [user, callbacks, want] of [[{ _id: 'row' }], [{ _id: 'row' }, fromRow, 'row'], [{ id }, {}, id]]) {
        const options = { authorize: () => ({ ...user }) };
        const providers = [{ id: 'own', name: 'own', type: 'credentials', authorize: () => null, options }];
        const { base, errors } = await serve(t, version, { providers, callbacks });
        const browser = new Browser(base);
        const { status } = await browser.submit('/api/auth/callback/own');
        assert.equal((await version.token(browser))?.sub, want);
        if (!want && status !== 500) assert.match(errors.join(), /needs a stable id/);
      }
    });

    await t.test(`${name}: a cookie from before the adapter ends if a logout could miss it`, async (t) => {
      const { base } = await serve(t, version);
      const [id, iat] = [randomUUID(), Math.floor(Date.now() / 1000)];
      const own = { sub: id, sid: randomUUID(), login_at: iat, login_end: iat + 3600 };
      for (const [claims, want] of [[{ sub: 'row-8' }, 'Old'], [{ sub: id }], [{}], [own, 'Old']]) {
        const params = { ...version.decodeParams({ cookies: {} }), token: { name: 'Old', ...claims } };
        const browser = new Browser(base, { [version.cookie]: await version.jwt.encode(params) });
        assert.equal((await version.token(browser, protectGetToken(revokd, version.jwt.getToken)))?.name, want);
        assert.equal(await browser.user(), want);
      }
    });
  }

  await t.test('next-auth 4: getServerSession', async (t) => {
    const { login, config } = await serve(t, versions['next-auth 4']);
    const { cookies } = await login('fay');
    const args = [{ headers: {}, cookies }, { getHeader() {}, setHeader() {} }];
    const replacement = protectGetServerSession(revokd, getServerSession);
    const ways = [
      () => getServerSession(...args, config),
      () => replacement(...args, config),
      () => replacement(...args, { secret: SECRET, logger: config.logger }),
      () => replacement(...args, { secret: SECRET, adapter: {}, session: { strategy: 'jwt' } }),
    ];
    for (const read of ways) assert.equal((await read()).user.name, 'fay');
    await revokd.blockUser('fay');
    for (const read of ways) assert.equal(await read(), null);
  });

  const authjs = versions['Auth.js'];
  const subOf = async (login) => (await authjs.token(await login))?.sub;

  await t.test('Auth.js: ids of two providers differ, and a UUID is an id', async (t) => {
    const { login } = await serve(t, authjs);
    const id = '0b5c1d0e-8f0a-4c57-9d53-0c2f1a7e6b11';
    assert.deepEqual([await subOf(login(id)), await subOf(login(id, 'second'))], [`local:${id}`, `second:${id}`]);
  });

  await t.test('Auth.js: a profile without an id counts by its sub, or else the login is refused', async (t) => {
    const profile = ({ name }) => ({ name });
    assert.equal(await subOf((await serve(t, authjs, { profile })).login('gus')), 'local:gus');

    const nameless = (id, issuer) => ({
      ...authjs.provider(id, issuer),
      type: 'oauth',
      authorization: `${issuer}/authorize`,
      token: `${issuer}/token`,
      userinfo: { url: `${issuer}/userinfo`, request: () => ({ name: 'gus' }) },
    });
    const { login, errors } = await serve(t, { ...authjs, provider: nameless });
    assert.equal(await subOf(login('gus')), undefined);
    assert.match(errors.join(), /revokd: the user needs a stable id/);
  });
});
