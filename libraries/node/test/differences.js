// The same application with and without its adapter, against a real node. Only revoked tokens get other answers.
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import { Auth } from '@auth/core';
import * as jwt5 from '@auth/core/jwt';
import { revocationHandler } from '@modelcontextprotocol/sdk/server/auth/handlers/revoke.js';
import express from 'express';
import * as forAuth from 'revokd/authjs';
import * as forMcp from 'revokd/mcp';
import { SECRET, sign } from './cluster.js';
import { listen, login, mcpVerifier, ways } from './ways.js';

const require = createRequire(import.meta.url);
const { getServerSession } = require('next-auth/next');
const jwt4 = require('next-auth/jwt');

const ago = (seconds) => Math.floor(Date.now() / 1000) - seconds;
const expiredFor = (seconds) => ({ iat: ago(seconds + 900), exp: ago(seconds) });

const applications = {
  ignoreExpiration: { times: { ignoreExpiration: true } },
  verifyOnceMs: { settings: { verifyOnceMs: 60_000 } },
  // Each costs seconds, so only "check oldest" runs them all.
  ...(process.env.REVOKD_SWEEP === 'full' && {
    defaults: {},
    'verifyOnceMs and clockTolerance': { settings: { verifyOnceMs: 60_000 }, times: { clockTolerance: 7200 } },
    'verifyOnceMs and maxAge': { settings: { verifyOnceMs: 60_000 }, times: { maxAge: 600 } },
  }),
};

export async function testDifferences(t, revokd) {
  const tokens = {
    good: login(),
    'just expired': login(expiredFor(5)),
    'long expired': login(expiredFor(3600)), // the node calls it expired
    forged: `${login().split('.', 2).join('.')}.${login().split('.')[2]}`,
    "another issuer's": sign({ sub: 'ann', iss: 'https://other.example' }, 'another secret'),
    "another audience's": login({ aud: 'other' }),
    'spent by a rotation': login({ type: 'refresh' }),
    'spent in the application': login({ denied: true }),
  };
  await revokd.rotate(tokens['spent by a rotation']);
  const revoked = { revoked: login(), 'revoked and long expired': login(expiredFor(3600)) };
  for (const token of Object.values(revoked)) await revokd.logout(token);

  async function compare(t, way, name, choices) {
    const [without, withAdapter] = await Promise.all(
      [undefined, revokd].map(async (client) => {
        const calls = [];
        const send = await way(client, t, { ...choices, ran: (what) => calls.push(what) });
        return async (token) => {
          const response = await send(token);
          return { status: response.status, body: await response.text(), calls: calls.splice(0) };
        };
      }),
    );

    for (const [kind, token] of Object.entries({ ...tokens, ...revoked })) {
      const [want, got] = [await without(token), await withAdapter(token)];
      const what = `${name}: the token is ${kind}: got ${JSON.stringify(got)}, without: ${JSON.stringify(want)}`;
      if (kind === 'good') assert.equal(want.status, 200, what);
      if (kind in revoked && want.status === 200) assert.equal(got.status, 401, what);
      else assert.deepEqual(got, want, what);
    }

    // A verifier with maxAge does not depend on the token alone, so it runs again.
    if (!choices.times?.maxAge) return;
    assert.deepEqual(await withAdapter(tokens.good), await without(tokens.good), name);
  }

  for (const [title, way] of Object.entries(ways)) {
    await t.test(`with and without the adapter: ${title}`, async (t) => {
      for (const [name, choices] of Object.entries(applications)) await compare(t, way, name, choices);
    });
  }

  await t.test("with and without the adapter: MCP: the SDK's revocation endpoint", async (t) => {
    const endpoint = async (wrap) => {
      const clientsStore = { getClient: (id) => ({ client_id: id }) };
      const provider = wrap({ ...mcpVerifier({}), clientsStore, revokeToken: async () => {} });
      const url = await listen(t, createServer(express().use(revocationHandler({ provider, rateLimit: false }))));
      return async (token) =>
        (await fetch(url, { method: 'POST', body: new URLSearchParams({ client_id: 'app', token }) })).status;
    };
    const without = await endpoint((provider) => provider);
    const withAdapter = await endpoint((provider) => forMcp.protectProvider(revokd, provider));
    for (const [kind, token] of Object.entries(tokens)) {
      // The node cannot tell these from a refresh token whose key it lacks.
      const want = /forged|issuer/.test(kind) ? 500 : await without(token);
      assert.equal(await withAdapter(token), want, kind);
    }

    for (const opaque of ['opaque', 'v1.opaque.token']) assert.equal(await withAdapter(opaque), 200);

    // The node lacks the application's key, so the token stays valid.
    const refusing = { logout: () => revokd.logout(tokens.forged) };
    assert.equal(await (await endpoint((provider) => forMcp.protectProvider(refusing, provider)))(login()), 500);
  });

  await testCookies(t, revokd);
}

/** The sessions of Auth.js are encrypted cookies. withAuth needs Next.js, and is in nextjs.test.js. */
async function testCookies(t, revokd) {
  const [salt, name4] = ['authjs.session-token', 'next-auth.session-token'];
  const config = { providers: [], secret: SECRET, trustHost: true, basePath: '/a', logger: { error() {}, warn() {} } };
  const configOf = (client) => (client ? forAuth.protect(client, config) : { ...config });
  const checked = (client, own) => (client ? forAuth.protectGetToken(client, own) : own);
  const session4 = async (own, token, options) =>
    (await own({ headers: {}, cookies: { [name4]: token } }, { getHeader() {}, setHeader() {} }, options))?.user;

  // Each has its encoder, and returns the user of a cookie.
  const readers = {
    'Auth.js: the session': [
      (params) => jwt5.encode({ ...params, salt }),
      async (client, token) => {
        const request = new Request('http://localhost/a/session', { headers: { cookie: `${salt}=${token}` } });
        return (await (await Auth(request, configOf(client))).json())?.user;
      },
    ],
    'Auth.js: getToken': [
      (params) => jwt5.encode({ ...params, salt }),
      (client, token) =>
        checked(client, jwt5.getToken)({ req: { headers: { cookie: `${salt}=${token}` } }, secret: SECRET }),
    ],
    'Auth.js: decode': [
      (params) => jwt5.encode({ ...params, salt }),
      (client, token) => checked(client, jwt5.decode)({ token, salt, secret: SECRET }),
    ],
    'next-auth 4: getToken': [
      jwt4.encode,
      (client, token) =>
        checked(client, jwt4.getToken)({ req: { cookies: { [name4]: token }, headers: {} }, secret: SECRET }),
    ],
    'next-auth 4: decode': [jwt4.encode, (client, token) => checked(client, jwt4.decode)({ token, secret: SECRET })],
    'next-auth 4: the session': [jwt4.encode, (client, token) => session4(getServerSession, token, configOf(client))],
    'next-auth 4: getServerSession': [
      jwt4.encode,
      (client, token) => {
        const own = client ? forAuth.protectGetServerSession(client, getServerSession) : getServerSession;
        return session4(own, token, configOf());
      },
    ],
  };

  await revokd.blockUser('blocked');
  for (const [title, [encode, read]] of Object.entries(readers)) {
    await t.test(`with and without the adapter: ${title}`, async () => {
      const cookie = (more, sub = 'reader') => encode({ token: { sub, name: 'Ann' }, secret: SECRET, ...more });
      const answers = (token) =>
        Promise.all([undefined, revokd].map((client) => read(client, token).catch(({ message }) => message)));
      const [good, spent] = [await cookie(), await cookie()];
      await answers(spent); // reading a session replaces its cookie

      for (const [kind, token] of Object.entries({
        good,
        spent,
        expired: await cookie({ maxAge: -3600 }),
        forged: good.replace(/[^.]+$/, spent.split('.').at(-1)),
        foreign: await cookie({ secret: 'another secret' }),
      })) {
        const [want, got] = await answers(token);
        assert.equal(want?.name === 'Ann', kind === 'good' || kind === 'spent', kind);
        assert.deepEqual(got, want, kind);
      }
      const names = (await answers(await cookie({}, 'blocked'))).map((user) => user?.name);
      assert.deepEqual(names, ['Ann', undefined], 'revoked');
    });
  }
}
