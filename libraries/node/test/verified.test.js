// What the adapters state as verified, in the real frameworks and against real nodes that lack the application's key.
import assert from 'node:assert/strict';
import { createHash, randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { test } from 'node:test';
import fastifyJwt from '@fastify/jwt';
import { requireBearerAuth } from '@modelcontextprotocol/sdk/server/auth/middleware/bearerAuth.js';
import express from 'express';
import { expressjwt } from 'express-jwt';
import fastify from 'fastify';
import { Hono } from 'hono';
import * as hono from 'hono/jwt';
import jwt from 'jsonwebtoken';
import { Passport } from 'passport';
import { ExtractJwt, Strategy } from 'passport-jwt';
import { Revokd, verified } from 'revokd';
import { Revokd as Edge } from 'revokd/edge';
import * as forExpress from 'revokd/express';
import * as forFastify from 'revokd/fastify';
import * as forHono from 'revokd/hono';
import * as forMcp from 'revokd/mcp';
import * as forPassport from 'revokd/passport';
import * as forSockets from 'revokd/socket.io';
import { fakeRevokd } from 'revokd/testing';
import { Server } from 'socket.io';
import { io as connect } from 'socket.io-client';
import { REFRESH_SECRET, SECRET, sign, singleNode, stop } from './cluster.js';
import { bearer, fromBody, listen, mcpVerifier } from './ways.js';

const FORGER = 'the secret of a stranger, which is long enough';
const fromHeader = ExtractJwt.fromAuthHeaderAsBearerToken();
const tokensOf = (count, claims = { sub: randomUUID() }) => Array.from({ length: count }, () => sign(claims));

/** Returns the request that has passed these middlewares. */
async function through(t, headers, ...middlewares) {
  let passed;
  const app = express().use(...middlewares, (request, response) => ((passed = request), response.end()));
  await fetch(await listen(t, createServer(app)), { headers });
  return passed;
}
const expressOf = (revokd, more) =>
  forExpress.protect(revokd, expressjwt, { secret: SECRET, algorithms: ['HS256'], ...more });
function passportOf(revokd, more, Class = Strategy) {
  const options = { jwtFromRequest: fromHeader, ...(more ?? { secretOrKey: SECRET }) };
  const strategy = new (forPassport.protect(revokd, Class))(options, (claims, done) => done(null, claims));
  return new Passport().use(strategy).authenticate('jwt', { session: false });
}
async function throughFastify(revokd, token, { secret = SECRET, options, route = () => {}, body } = {}) {
  let passed;
  const app = await fastify().register(fastifyJwt, { secret });
  await app.register(fastifyJwt, { secret: REFRESH_SECRET, namespace: 'other', verify: fromBody });
  app.addHook('onRequest', forFastify.protect(revokd, options));
  app.post('/', async (request) => (await route(request), (passed = request), ''));
  await app.inject({ method: 'POST', url: '/', headers: { ...bearer(token), 'content-type': 'text/plain' }, body });
  return passed;
}
async function throughHono(revokd, headers, more, make = hono.jwt) {
  let passed;
  const app = new Hono().use(forHono.protect(revokd, make, { secret: SECRET, alg: 'HS256', ...more }));
  await app.get('/', (c) => (passed = c).text('')).request('/', { headers });
  return passed;
}

// Each returns what the application passes to a logout. These adapters can run their verifier on a refresh token.
const withVerifier = {
  express: (t, revokd, token) => through(t, bearer(token), expressOf(revokd)),
  passport: (t, revokd, token) => through(t, bearer(token), passportOf(revokd)),
  fastify: (t, revokd, token) => throughFastify(revokd, token),
  'fastify with jwtVerify': (t, revokd, token) =>
    throughFastify(revokd, token, { options: { required: false }, route: (request) => request.jwtVerify() }),
  hono: (t, revokd, token) => throughHono(revokd, bearer(token)),
  'hono with headerName': (t, revokd, token) => throughHono(revokd, bearer(token), { headerName: 'authorization' }),
};
// These verify with a function of the application, which a logout must not call. It reports to `ran`.
const withFunction = {
  'express with a key function': (t, revokd, token, ran) =>
    through(t, bearer(token), expressOf(revokd, { secret: () => (ran(), SECRET) })),
  'passport with a key function': (t, revokd, token, ran) => {
    const secretOrKeyProvider = (request, raw, done) => (ran(), done(null, SECRET));
    return through(t, bearer(token), passportOf(revokd, { secretOrKeyProvider }));
  },
  'fastify with a key function': (t, revokd, token, ran) =>
    throughFastify(revokd, token, { secret: async () => (ran(), SECRET) }),
  mcp: (t, revokd, token, ran) =>
    through(t, bearer(token), requireBearerAuth({ verifier: mcpVerifier({ ran }) }), forMcp.protect(revokd)),
  async 'socket.io'(t, revokd, token, ran) {
    const server = createServer();
    const io = new Server(server);
    forSockets.protect(revokd, io, (token) => (ran(), jwt.verify(token, SECRET)));
    const options = { transports: ['websocket'], forceNew: true, reconnection: false, auth: { token } };
    const socket = connect(await listen(t, server), options);
    t.after(() => socket.close());
    return new Promise((resolve) => io.on('connection', resolve));
  },
};

async function clientOf(t, Class, flags, files, credential) {
  const node = await singleNode(flags, files);
  const url = credential ? node.url.replace('//', `//${credential}@`) : node.url;
  const revokd = new Class({ url, timeoutMs: 60_000, maxLagMs: 0, log() {} });
  t.after(() => Promise.all([revokd.close(), stop(node.child)]));
  const isActive = async (token) => ({ active: true, revoked: false })[(await revokd.check(token)).verdict];
  const active = (...tokens) => Promise.all(tokens.map(isActive));
  return { revokd, active, url };
}

/** Runs the cases at once, because each logout of a user takes a second. */
const each = (t, title, cases, step) =>
  t.test(title, { concurrency: true }, (t) =>
    Promise.all(Object.entries(cases).map(([name, one]) => t.test(name, (t) => step(t, one)))),
  );

async function stateEach(revokd, active) {
  const first = sign({ sub: 'rita' });
  for (const method of ['allowNow', 'rotate']) await assert.rejects(revokd[method](first), { status: 503 });
  await revokd.allowNow(verified(first));
  const second = sign({ sub: 'rita', ...(await revokd.rotate(verified(first))) });
  await revokd.rotate(verified(second));
  await assert.rejects(revokd.rotate(verified(first)), { name: 'ReusedError' });
  await assert.rejects(revokd.allowNow(verified(second)), { name: 'RevokedError' });

  const [kept, other] = tokensOf(2, { sub: 'kai' });
  await revokd.revokeUser('kai', { keep: [verified(kept)] });
  assert.deepEqual(await active(kept, other), [true, false]);
  await revokd.revoke(verified(kept));
  assert.deepEqual(await active(kept), [false]);
}

for (const [title, Class] of [
  ['a node without a key', Revokd],
  ['the edge variant, and a node without a key', Edge],
]) {
  test(title, async (t) => {
    const { revokd, active, url } = await clientOf(t, Class, ['--no-issuer']);
    const refused = { name: 'WriteError', status: 400 };

    await each(t, 'logouts of each scope', { ...withVerifier, ...withFunction }, async (t, pass) => {
      const left = {
        logout: [false, false, true],
        logoutEverywhere: [false, false, false],
        logoutOtherDevices: [true, true, false],
      };
      const logouts = Object.entries(left).map(async ([method, want]) => {
        const [token, refresh, other] = tokensOf(3);
        await revokd[method](await pass(t, revokd, token, () => {}), { refreshToken: verified(refresh) });
        assert.deepEqual(await active(token, refresh, other), want, method);
      });
      await Promise.all(logouts);
    });

    await each(t, 'the verifier decides about a plain refresh token', withVerifier, async (t, pass) => {
      const [token, refresh] = tokensOf(2);
      await revokd.logout(await pass(t, revokd, token), { refreshToken: refresh });
      assert.deepEqual(await active(token, refresh), [false, false]);

      const [sub, sid] = [randomUUID(), randomUUID()];
      const [own, victim] = [sign({ sub }), sign({ sub, sid })];
      const request = await pass(t, revokd, own);
      const unsigned = jwt.sign({ sub, sid }, null, { algorithm: 'none' });
      for (const refreshToken of [sign({ sub, sid }, FORGER), sign({ sub, sid, exp: 1e9 }, FORGER), unsigned]) {
        await assert.rejects(revokd.logout(await pass(t, revokd, sign({ sub })), { refreshToken }), refused);
      }
      assert.deepEqual(await active(victim), [true], 'a forged token logs nobody out');
      await assert.rejects(revokd.logoutOtherDevices(request, { refreshToken: sign({ sub, sid }, FORGER) }), refused);
      assert.deepEqual(await active(own, victim), [true, false], 'a forged token exempts nothing');
    });

    // The oldest Hono cannot ignore exp.
    const { express, passport, fastify } = withVerifier;
    const lenient = { express, passport, fastify, ...(hono.verifyWithJwks && { hono: withVerifier.hono }) };
    await each(t, 'an expired refresh token ends its session', lenient, async (t, pass) => {
      const [sub, sid, exp] = [randomUUID(), randomUUID(), Math.floor(Date.now() / 1000) - 60];
      const refreshToken = sign({ sub, sid, iat: exp - 60, exp });
      await revokd.logout(await pass(t, revokd, sign({ sub })), { refreshToken });
      assert.deepEqual(await active(sign({ sub, sid })), [false]);
    });

    await each(t, "a logout calls no function of the application's", withFunction, async (t, pass) => {
      const [[token, refresh], ran] = [tokensOf(2), t.mock.fn()];
      const request = await pass(t, revokd, token, ran);
      ran.mock.resetCalls();
      await assert.rejects(revokd.logout(request, { refreshToken: refresh }), refused);
      assert.deepEqual([await active(token, refresh), ran.mock.callCount()], [[false, true], 0]);
    });

    await t.test('a refresh token that a second verifier of the request has accepted', async () => {
      const [token, refresh] = [sign({ sub: 'both' }), sign({ sub: 'both' }, REFRESH_SECRET)];
      const request = await throughFastify(revokd, token, { body: refresh, route: (r) => r.otherJwtVerify() });
      await revokd.logout(request, { refreshToken: refresh });
      assert.deepEqual(await active(token, refresh), [false, false]);
    });

    await t.test('fresh reads, rotations, revocations and kept tokens', () => stateEach(revokd, active));

    await t.test('a subclass sees the text in the calls that adapters make', async (t) => {
      const seen = [];
      const own = new (class extends Class {
        logout = (token) => (seen.push(token), super.logout(token));
      })({ url, timeoutMs: 60_000, log() {} });
      t.after(() => own.close());
      const exp = Math.floor(Date.now() / 1000) - 7200;
      const [token, revoked] = tokensOf(2);
      const expired = sign({ sub: 'pia', sid: randomUUID(), iat: exp - 60, exp });
      for (const one of [token, expired]) {
        await logOut(await through(t, bearer(one), passportOf(own, { secretOrKey: SECRET, ignoreExpiration: true })));
      }

      await forMcp.protectProvider(own, mcpVerifier({})).revokeToken({}, { token: revoked });
      assert.deepEqual(seen, [token, expired, revoked]);
      for (const one of seen) assert.equal((await revokd.check(one)).verdict, 'revoked');
      await assert.rejects(own.logout(revoked), refused, 'the statement has ended with its call');
    });

    await t.test("MCP's revocation endpoint fails for a JWT that nobody can verify", async () => {
      const claims = { sub: 'mia', sid: randomUUID() };
      const provider = forMcp.protectProvider(revokd, mcpVerifier({}));
      await assert.rejects(provider.revokeToken({}, { token: sign(claims, REFRESH_SECRET) }), refused);
      await provider.revokeToken({}, { token: 'opaque' });
      assert.deepEqual(await active(sign(claims)), [true]);
    });

    await t.test("Passport's JwtVerifier vouches for no refresh token if it only decodes, or waits", async (t) => {
      const claims = { sub: randomUUID(), sid: randomUUID() };
      const refreshToken = sign(claims, FORGER);
      for (const answer of [(done) => done(), () => {}]) {
        const access = sign({ sub: 'eve' });
        const { mock } = t.mock.method(Strategy, 'JwtVerifier', (token, key, options, done) => {
          if (token === access) done(null, jwt.decode(token));
          else answer(done);
        });
        await assert.rejects(revokd.logout(await withVerifier.passport(t, revokd, access), { refreshToken }), refused);
        mock.restore();
      }
      assert.deepEqual(await active(sign(claims)), [true]);
    });

    // Each accepts a request for a token whose signature nobody has verified.
    const unverified = {
      'a strategy that only decodes'(t, claims) {
        class Decoding extends Strategy {
          authenticate(request) {
            this._verify(request, jwt.decode(fromHeader(request)));
          }
        }
        return through(t, bearer(sign(claims, FORGER)), passportOf(revokd, undefined, Decoding));
      },
      'an MCP verifier that returns another token'(t, claims) {
        const verifyAccessToken = async () => ({ token: sign(claims, FORGER), scopes: [], expiresAt: 2 ** 32 });
        const guard = requireBearerAuth({ verifier: { verifyAccessToken } });
        return through(t, bearer('opaque'), guard, forMcp.protect(revokd));
      },
    };
    await each(t, 'nothing unverified is stated', unverified, async (t, pass) => {
      const claims = { sub: randomUUID(), sid: randomUUID() };
      const request = await pass(t, claims);
      assert.ok(request);
      await assert.rejects(revokd.logout(request), (error) => error.status === 400 && error.kind !== 'missing');
      assert.deepEqual(await active(sign(claims)), [true]);
    });
  });
}

/** Calls Passport's logout, which demands a session. */
function logOut(request) {
  request.session = { save: setImmediate, regenerate: setImmediate };
  return new Promise((resolve) => request.logout(resolve));
}

test('only the application overrides the key of a node', async (t) => {
  const { revokd, active } = await clientOf(t, Revokd, ['--jwt-secret-file', 'old'], { old: SECRET + ' before' });
  await stateEach(revokd, active);

  await each(t, "the only token may be a gateway's", { ...withVerifier, ...withFunction }, async (t, pass) => {
    const [token, refreshToken] = tokensOf(2);
    const request = await pass(t, revokd, token, () => {});
    await assert.rejects(revokd.logout(request, { refreshToken }), { status: 400 });
    await assert.rejects(revokd.logoutEverywhere(request), { status: 400 });
    assert.deepEqual(await active(token, refreshToken), [true, true]);
    await revokd.logout(verified(token), { refreshToken: verified(refreshToken) });
    assert.deepEqual(await active(token, refreshToken), [false, false]);
  });

  const [token] = tokensOf(1);
  const exp = Math.floor(Date.now() / 1000) - 7200;
  for (const one of [token, sign({ sub: 'gateway', sid: randomUUID(), iat: exp - 60, exp })]) {
    const request = await through(t, bearer(one), passportOf(revokd, { secretOrKey: SECRET, ignoreExpiration: true }));
    assert.equal((await logOut(request))?.status, 400);
  }
  await assert.rejects(forMcp.protectProvider(revokd, mcpVerifier({})).revokeToken({}, { token }), { status: 400 });
  assert.deepEqual(await active(token), [true]);
});

test("MCP's revocation endpoint does not ask the verifier, and fails for a key that the node lacks", async (t) => {
  const { revokd, active } = await clientOf(t, Revokd);
  const [[token], ran] = [tokensOf(1), t.mock.fn()];
  const provider = forMcp.protectProvider(revokd, mcpVerifier({ ran }));
  await provider.revokeToken({}, { token });
  assert.deepEqual([await active(token), ran.mock.callCount()], [[false], 0]);
  await assert.rejects(provider.revokeToken({}, { token: sign({ sub: 'mia' }, REFRESH_SECRET) }), { status: 400 });
});

test("a user's logout spares the token of a gateway, whose key the node lacks", async (t) => {
  const { revokd, active } = await clientOf(t, Revokd);
  const [token, gateway] = [sign({ sub: 'ann' }), sign({ sub: 'gateway' }, REFRESH_SECRET)];
  const ofGateway = passportOf(revokd, { secretOrKey: REFRESH_SECRET, jwtFromRequest: () => gateway });
  const request = await through(t, bearer(token), passportOf(revokd), ofGateway);
  await assert.rejects(revokd.logoutEverywhere(request), { status: 400 });
  await logOut(request);
  assert.deepEqual(await active(token, gateway), [false, true]);
});

test('a credential that is limited to a tenant logs out within it, and needs the key to rotate', async (t) => {
  const [iss, credential] = ['https://id.example', randomUUID()];
  const entry = {
    name: 'shop',
    sha256: createHash('sha256').update(credential).digest('hex'),
    role: 'subscriber,writer',
    grants: [{ iss, tenant_id: 'acme' }],
    expires: new Date(Date.now() + 86_400_000),
  };
  const files = { 'credentials.json': JSON.stringify({ tokens: [entry] }) };
  const flags = ['--no-issuer', '--credentials', 'credentials.json'];
  const { revokd, active } = await clientOf(t, Revokd, flags, files, credential);
  const [own, foreign] = ['acme', 'other'].map((tenant_id) => sign({ iss, sub: 'ann', tenant_id }));
  await assert.rejects(revokd.rotate(verified(own)), { kind: 'unknown_issuer' });
  await assert.rejects(revokd.logout(await withVerifier.express(t, revokd, foreign)), { kind: 'grant' });
  await revokd.logout(await withVerifier.express(t, revokd, own));
  assert.deepEqual(await active(own, foreign), [false, true]);
});

test('the test double with noIssuer answers as a node without a key', async (t) => {
  const { revokd, active } = await clientOf(t, Revokd, ['--no-issuer']);
  const calls = [
    (token) => revokd.logout(token),
    (token) => revokd.logout(token.slice(1)),
    (token, refresh) => revokd.logout(token, { refreshToken: verified(refresh) }),
    (token, refresh) => revokd.logout(verified(token), { refreshToken: refresh }),
    (token, refresh) => revokd.logoutEverywhere(token, { refreshToken: verified(refresh) }),
    (token, refresh) => revokd.logoutOtherDevices(verified(token), { refreshToken: refresh }),
    (token) => revokd.revoke(token),
    (token) => revokd.rotate(token),
    (token) => revokd.allowNow(token),
  ];
  const outcomeOf = async (call) => {
    const tokens = tokensOf(2);
    const { name, status, kind, unverified } = await call(...tokens).catch((error) => error);
    return { call: String(call), name, status, kind, unverified, active: await active(...tokens) };
  };
  const want = await Promise.all(calls.map(outcomeOf));

  await revokd.close();
  t.after(fakeRevokd(() => {}, { noIssuer: true }).restore);
  assert.deepEqual(await Promise.all(calls.map(outcomeOf)), want);

  await each(t, "the adapters' logouts pass", { ...withVerifier, ...withFunction }, async (t, pass) => {
    const [token, refresh] = tokensOf(2);
    const refreshToken = Object.values(withVerifier).includes(pass) ? refresh : verified(refresh);
    await revokd.logout(await pass(t, revokd, token, () => {}), { refreshToken });
    assert.deepEqual(await active(token, refresh), [false, false]);
  });

  const [own, revoked] = tokensOf(2);
  assert.ifError(await logOut(await withVerifier.passport(t, revokd, own)));
  await forMcp.protectProvider(revokd, mcpVerifier({})).revokeToken({}, { token: revoked });
  assert.deepEqual(await active(own, revoked), [false, false]);
});
