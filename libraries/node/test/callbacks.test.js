// Each function of the application that an adapter wraps fails in each way. The answer is the framework's own.
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { Auth, skipCSRFCheck } from '@auth/core';
import * as jwt5 from '@auth/core/jwt';
import { revocationHandler } from '@modelcontextprotocol/sdk/server/auth/handlers/revoke.js';
import express from 'express';
import { Strategy } from 'passport-jwt';
import { Revokd } from 'revokd';
import * as forAuth from 'revokd/authjs';
import * as forMcp from 'revokd/mcp';
import { SECRET, singleNode, stop } from './cluster.js';
import { counted, inFastify, listen, login, mcpVerifier, ways } from './ways.js';

const require = createRequire(import.meta.url);
const { default: NextAuth } = require('next-auth/next');
const jwt4 = require('next-auth/jwt');

const faults = {
  throws() {
    throw new Error('broken');
  },
  rejects: () => Promise.reject(new Error('broken')),
  'rejects without a reason': () => Promise.reject(),
  'returns nothing': () => undefined,
  'returns null': () => null,
  'returns false': () => false,
};

const isOldFastify = require('@fastify/jwt/package.json').version === '8.0.0';

/** Returns the fault as this function can have it. Otherwise the framework alone would hang, or end the process. */
function faultOf(name, kind) {
  const takesDone = /^the callback|secretOrKeyProvider/.test(name);
  const oldPassport = takesDone && !String(Strategy.prototype.authenticate).includes('handleRejection');
  const oldFastify = isOldFastify && /trusted|the key function/.test(name);
  const awaited = !oldPassport && !oldFastify && !/jwtFromRequest|extractToken|formatUser/.test(name);
  if (kind.startsWith('rejects')) return awaited && faults[kind];
  if (kind === 'throws') return faults[kind];
  if (name === 'the key function') return async () => faults[kind]();
  return takesDone ? (...args) => args.at(-1)(null, faults[kind]()) : faults[kind];
}

const withPlugin = (route, more) => (revokd, t, choices) => {
  const plugin = {
    secret: counted(choices, 'the key function', async () => SECRET),
    formatUser: counted(choices, 'formatUser', (claims) => claims),
    verify: { extractToken: counted(choices, 'extractToken', ({ headers }) => headers.authorization.slice(7)) },
  };
  return inFastify(route, { plugins: [plugin], ...more })(revokd, t, choices);
};

async function revocationEndpoint(revokd, t, choices) {
  const clientsStore = { getClient: (id) => ({ client_id: id }) };
  const own = { ...mcpVerifier(choices), clientsStore, revokeToken: counted(choices, 'revokeToken', async () => {}) };
  const provider = revokd ? forMcp.protectProvider(revokd, own) : own;
  const url = await listen(t, createServer(express().use(revocationHandler({ provider, rateLimit: false }))));
  return () => fetch(url, { method: 'POST', body: new URLSearchParams({ client_id: 'app', token: login() }) });
}

/** Each makes one request with a session cookie, and returns its status, target, body and cookies. */
const authVersions = {
  async 'Auth.js'(config, method, action) {
    const salt = 'authjs.session-token';
    const headers = { cookie: `${salt}=${await jwt5.encode({ token: { sub: 'ann' }, secret: SECRET, salt })}` };
    const request = new Request(`http://localhost/auth/${action}`, { method, headers });
    const response = await Auth(request, { ...config, trustHost: true, basePath: '/auth', skipCSRFCheck });
    return [response.status, response.headers.get('location'), await response.text(), response.headers.getSetCookie()];
  },
  async 'next-auth 4'(config, method, action) {
    const call = async (request) => {
      const got = { cookies: [] };
      const setHeader = (name, value) => (got[name === 'Set-Cookie' ? 'cookies' : name] = value);
      const send = (body) => (got.body = body);
      const response = { status: (status) => ((got.status = status), response), getHeader: () => got.cookies };
      await NextAuth({ headers: {}, ...request }, Object.assign(response, { setHeader, send, end: send }), config);
      return got;
    };
    const csrf = await call({ method: 'GET', cookies: {}, query: { nextauth: ['csrf'] } });
    const cookies = Object.fromEntries(csrf.cookies.map((one) => one.split(/[=;]/, 2).map(decodeURIComponent)));
    cookies['next-auth.session-token'] = await jwt4.encode({ token: { sub: 'ann' }, secret: SECRET });
    const got = await call({ method, cookies, body: csrf.body, query: { nextauth: action.split('/') } });
    return [got.status, got.Location, JSON.stringify(got.body), got.cookies];
  },
};

const inAuth = (send, method, action) => (revokd, _, choices) => async () => {
  const own = (name, work) => ({ [name]: counted(choices, name, work) });
  const logged = [];
  const config = {
    secret: SECRET,
    providers: [{ id: 'own', name: 'own', type: 'credentials', ...own('authorize', () => ({ id: 'ann' })) }],
    callbacks: {
      ...own('signIn', () => true),
      ...own('jwt', ({ token }) => token),
      ...own('session', ({ session }) => session),
    },
    events: own('signOut', () => {}),
    logger: { error: (what) => logged.push(what?.name ?? what), warn() {} },
  };
  const given = revokd ? forAuth.protect(revokd, config) : config;
  const [status, location, body, cookies] = await send(given, method, action);
  const session = cookies.filter((one) => one.includes('session-token')).map((one) => !one.includes('token=;'));
  return Response.json({ status, location, body: body?.replace(/"expires":"[^"]+"/, ''), session, logged });
};

const applications = {
  ...ways,
  'Fastify: the functions of the plugin in the hook': withPlugin(async ({ user }) => ({ user }), { options: {} }),
  'Fastify: the functions of the plugin in jwtVerify': withPlugin(async (r) => ({ user: await r.jwtVerify() })),
  "MCP: the SDK's revocation endpoint": revocationEndpoint,
};
for (const [version, send] of Object.entries(authVersions)) {
  for (const route of ['GET session', 'POST signout', 'POST callback/own']) {
    applications[`${version}: ${route}`] = inAuth(send, ...route.split(' '));
  }
}

test("an adapter leaves the failures of the application's functions to the framework", async (t) => {
  const node = await singleNode();
  const revokd = new Revokd({ url: node.url, timeoutMs: 60_000, log() {} });
  t.after(() => Promise.all([revokd.close(), stop(node.child)]));
  const token = login();

  for (const [title, way] of Object.entries(applications)) {
    await t.test(title, async (t) => {
      const [names, broken] = [new Set(), {}];
      const sends = [await way(undefined, t, { broken, ran: (name) => names.add(name) })];
      for (const settings of [{}, { verifyOnceMs: 60_000 }]) sends.push(await way(revokd, t, { broken, settings }));
      const answerOf = async (send, text) => {
        try {
          const response = await send(text);
          return [response.status, await response.text()];
        } catch (error) {
          return ['the call has failed', error?.message];
        }
      };
      assert.equal((await answerOf(sends[0], token))[0], 200);

      for (const name of names) {
        for (const kind of Object.keys(faults).filter((kind) => faultOf(name, kind))) {
          broken[name] = faultOf(name, kind);
          const fresh = login(); // which no adapter remembers
          const want = await answerOf(sends[0], fresh);
          // Without the adapter a session may go on although jwt() has returned no token.
          const ends = name === 'jwt' && title.endsWith('GET session') && want[1].includes('user');
          for (const send of sends.slice(1)) {
            const got = await answerOf(send, fresh);
            if (ends) assert.match(got[1], /"body":"(null|\{\})","session":\[false\]/, kind);
            else assert.deepEqual(got, want, `${name} ${kind}`);
          }
        }
        delete broken[name];
      }
    });
  }

  await t.test("next-auth 4 without a logger: the log has an error's stack, and not its members", async (t) => {
    const { mock } = t.mock.method(console, 'error', () => {});
    const session = () => Promise.reject(Object.assign(new Error('broken'), { jwt: 'private' }));
    const config = forAuth.protect(revokd, { secret: SECRET, providers: [], callbacks: { session } });
    await authVersions['next-auth 4'](config, 'GET', 'session');
    const logged = inspect(mock.calls.map((call) => call.arguments));
    assert.match(logged, /JWT_SESSION_ERROR.*broken/s);
    assert.doesNotMatch(logged, /private/);
  });

  await t.test('Passport: a thenable that the callback returns does not run', async (t) => {
    const then = t.mock.fn();
    const broken = { 'the callback of jwt': (claims, done) => (done(null, claims), { then }) };
    const send = await ways['Passport: authenticate'](revokd, t, { broken });
    assert.deepEqual([(await send(token)).status, then.mock.callCount()], [200, 0]);
  });

  await t.test('Fastify: an error in the callback of jwt.verify reaches the reply', async (t) => {
    const route = ({ server, body }) => void server.jwt.verify(body, { key: async () => SECRET }, faults.throws);
    const send = await inFastify(route)(revokd, t);
    assert.equal((await send(token)).status, 500);
  });
});
