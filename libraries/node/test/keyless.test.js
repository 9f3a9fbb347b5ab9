// The usual set-ups of each framework log out alike beside a node with the keys and beside one without.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { Auth, skipCSRFCheck } from '@auth/core';
import { encode, getToken } from '@auth/core/jwt';
import fastifyJwt from '@fastify/jwt';
import { revocationHandler } from '@modelcontextprotocol/sdk/server/auth/handlers/revoke.js';
import { JwtService } from '@nestjs/jwt';
import { AuthGuard, PassportStrategy } from '@nestjs/passport';
import express from 'express';
import { expressjwt } from 'express-jwt';
import fastify from 'fastify';
import { Hono } from 'hono';
import * as hono from 'hono/jwt';
import jwt from 'jsonwebtoken';
import { Passport } from 'passport';
import { Strategy } from 'passport-jwt';
import { Revokd, verified } from 'revokd';
import * as forAuth from 'revokd/authjs';
import { Revokd as Edge } from 'revokd/edge';
import * as forExpress from 'revokd/express';
import * as forFastify from 'revokd/fastify';
import * as forHono from 'revokd/hono';
import * as forMcp from 'revokd/mcp';
import * as forPassport from 'revokd/passport';
import * as forSockets from 'revokd/socket.io';
import { Server } from 'socket.io';
import { io as connect } from 'socket.io-client';
import { REFRESH_SECRET, SECRET, sign, singleNode, stop } from './cluster.js';
import { bearer, listen, mcpVerifier } from './ways.js';

const KEYS = ['--jwt-secret-file', 'secret.txt', '--jwt-secret-file', 'refresh.txt'];
const FORGER = 'the secret of a stranger, which is long enough';
const SEVERAL = /in place of the request, as verified\(access\), \{ refreshToken: verified\(refresh\) \}/;
const ago = (seconds) => Math.floor(Date.now() / 1000) - seconds;

/** One test's client and tokens. Each token is of a session of its own, so a logout must get both. */
function userOf(t, url, Class = Revokd) {
  const log = [];
  const revokd = new Class({ url, timeoutMs: 60_000, maxLagMs: 0, log: (line) => log.push(line) });
  t.after(() => revokd.close());
  const sub = randomUUID();
  const issue = (claims, secret) => sign({ sub, sid: randomUUID(), ...claims }, secret);
  const verdictOf = async (token) => (await revokd.check(issue({ sid: jwt.decode(token).sid }))).verdict;
  return { t, revokd, log, issue, verdicts: (...tokens) => Promise.all(tokens.map(verdictOf)) };
}
const expired = ({ issue }) => issue({ iat: ago(120), exp: ago(60) });

async function throughExpress({ t }, ...middlewares) {
  let passed;
  const app = express().use(...middlewares, (request, response) => ((passed = request), response.end()));
  await fetch(await listen(t, createServer(app)));
  return passed;
}
const expressOf = ({ revokd }, token, more) =>
  forExpress.protect(revokd, expressjwt, { secret: SECRET, algorithms: ['HS256'], getToken: () => token, ...more });

function passportOf({ revokd }, token, more) {
  const options = { secretOrKey: SECRET, jwtFromRequest: () => token, ...more };
  const strategy = new (forPassport.protect(revokd, Strategy))(options, (claims, done) => done(null, claims));
  return new Passport().use('named', strategy).authenticate('named', { session: false });
}

function nestOf({ revokd }, token, more) {
  const name = randomUUID();
  const Named = class extends PassportStrategy(forPassport.protect(Strategy), name) {
    validate = (claims) => claims;
  };
  new Named({ revokd, secretOrKey: SECRET, jwtFromRequest: () => token, ...more });
  return (request, response, next) => {
    const context = { switchToHttp: () => ({ getRequest: () => request, getResponse: () => response }) };
    new (AuthGuard(name))().canActivate(context).then(() => next(), next);
  };
}

/** Beside the given plugin there is a partner's, whose tokens the route does not accept. */
async function throughFastify({ revokd }, token, plugin, method, options) {
  let passed;
  const app = await fastify().register(fastifyJwt, { secret: SECRET, ...plugin });
  await app.register(fastifyJwt, { secret: FORGER, namespace: 'partner', jwtVerify: 'ofPartner' });
  app.addHook('onRequest', forFastify.protect(revokd, { required: !method }));
  app.get('/', async (request) => (method && (await request[method](options)), (passed = request), ''));
  await app.inject({ url: '/', headers: bearer(token) });
  return passed;
}

async function throughHono({ revokd }, headers, more, make = hono.jwt) {
  let passed;
  const app = new Hono().use(forHono.protect(revokd, make, { secret: SECRET, alg: 'HS256', ...more }));
  await app.get('/', (c) => (passed = c).text('')).request('/', { headers });
  return passed;
}

async function throughSocket({ t, revokd }, token, { secret = SECRET, ignoreExpiration }) {
  const server = createServer();
  const namespace = new Server(server).of('/named');
  forSockets.protect(revokd, namespace, (text) => jwt.verify(text, secret, { ignoreExpiration }));
  const options = { transports: ['websocket'], forceNew: true, reconnection: false, auth: { token } };
  const socket = connect(`${await listen(t, server)}/named`, options);
  t.after(() => socket.close());
  return new Promise((resolve) => namespace.on('connection', resolve));
}

/** Returns the status of MCP's /revoke. */
async function revokeAtMcp({ t, revokd }, token, own, wrap = forMcp.protectProvider) {
  const clientsStore = { getClient: (id) => ({ client_id: id }) };
  const provider = wrap(revokd, { ...mcpVerifier({}), clientsStore, ...own });
  const url = await listen(t, createServer(express().use(revocationHandler({ provider, rateLimit: false }))));
  return (await fetch(url, { method: 'POST', body: new URLSearchParams({ client_id: 'app', token }) })).status;
}

const inFastify =
  (names, method) =>
  (user, token, { secret = SECRET, ...verify }) =>
    throughFastify(user, token, { secret, verify, ...names }, method);
const inStrategy =
  (make) =>
  (user, token, { secret = SECRET, ignoreExpiration, maxAge }) =>
    throughExpress(user, make(user, token, { secretOrKey: secret, ignoreExpiration, jsonWebTokenOptions: { maxAge } }));

// Each takes a token and jsonwebtoken's options with a `secret`, and returns what the application passes to a logout.
const verifiers = {
  'express-jwt with requestProperty': (user, token, options) =>
    throughExpress(user, expressOf(user, token, { requestProperty: 'login', ...options })),
  'a named strategy of Passport': inStrategy(passportOf),
  'a named strategy of NestJS': inStrategy(nestOf),
  "Fastify's hook with decoratorName": inFastify({ decoratorName: 'login' }),
  'a namespace of Fastify': inFastify({ namespace: 'own' }, 'ownJwtVerify'),
  'a renamed verifier of Fastify': inFastify({ namespace: 'own', jwtVerify: 'check' }, 'check'),
  'the same with decoratorName': inFastify({ namespace: 'own', jwtVerify: 'check', decoratorName: 'login' }, 'check'),
  'Hono with a cookie': (user, token, { secret = SECRET, ignoreExpiration }) => {
    const options = { secret, cookie: 'login', verification: { exp: !ignoreExpiration } };
    return throughHono(user, { cookie: `login=${token}` }, options);
  },
};

// Each logs out, and returns the tokens whose sessions must have ended.
const logouts = {};
for (const [name, pass] of Object.entries({ ...verifiers, 'socket.io': throughSocket })) {
  logouts[`${name}: only a refresh token`] = async (user) => {
    const refresh = user.issue({}, REFRESH_SECRET);
    await user.revokd.logout(await pass(user, refresh, { secret: REFRESH_SECRET }));
    return [refresh];
  };
  if (name.startsWith('Hono') && !hono.verifyWithJwks) continue; // the oldest cannot ignore exp
  logouts[`${name}: an expired access token`] = async (user) => {
    const token = expired(user);
    await user.revokd.logout(await pass(user, token, { ignoreExpiration: true }));
    return [token];
  };
}
for (const [name, pass] of Object.entries(verifiers)) {
  for (const [title, options] of Object.entries({ '': {}, ' beyond maxAge': { maxAge: 600 } })) {
    logouts[`${name}: a plain refresh token${title}`] = async (user) => {
      const [token, refreshToken] = [user.issue(), user.issue({ iat: ago(3600) })];
      await user.revokd.logout(await pass(user, token, options), { refreshToken });
      return [token, refreshToken];
    };
  }
}
for (const [name, make, secret] of [
  ['express-jwt', expressOf, 'secret'],
  ['Passport', passportOf, 'secretOrKey'],
]) {
  for (const order of ['first', 'last']) {
    for (const named of [true, false]) {
      const title = `${name}: a second verifier for the refresh token runs ${order}${named ? ', which is passed' : ''}`;
      logouts[title] = async (user) => {
        const [token, refreshToken] = [user.issue(), user.issue({}, REFRESH_SECRET)];
        const both = [make(user, refreshToken, { [secret]: REFRESH_SECRET }), make(user, token)];
        const request = await throughExpress(user, order === 'first' ? both : both.reverse());
        await user.revokd.logout(request, named ? { refreshToken } : {});
        return [token, refreshToken];
      };
    }
  }
}
// The oldest express-jwt has no such option.
if (String(expressjwt).includes('onExpired')) {
  logouts['express-jwt: onExpired'] = async (user) => {
    const [token, refreshToken] = [expired(user), user.issue()];
    await user.revokd.logout(await throughExpress(user, expressOf(user, token, { onExpired() {} })), { refreshToken });
    return [token, refreshToken];
  };
}
Object.assign(logouts, {
  async 'a public route that has only the refresh token'({ revokd, issue }) {
    const refresh = issue({}, REFRESH_SECRET);
    jwt.verify(refresh, REFRESH_SECRET, { ignoreExpiration: true });
    await revokd.logout(verified(refresh));
    return [refresh];
  },
  async "MCP's /revoke"(user) {
    const token = user.issue();
    assert.equal(await revokeAtMcp(user, token), 200);
    return [token];
  },
  async "MCP's /revoke with a provider that forgets the token"(user) {
    const token = user.issue();
    const known = new Map([[token, { token }]]);
    const verifyAccessToken = async (text) => known.get(text) ?? assert.fail('unknown token');
    assert.equal(await revokeAtMcp(user, token, { verifyAccessToken, revokeToken: async () => known.clear() }), 200);
    return [token];
  },
  async 'Auth.js'({ revokd, issue }) {
    const [token, salt] = [issue(), 'authjs.session-token'];
    const { sub, sid, iat, exp } = jwt.decode(token);
    const session = await encode({ token: { sub, sid, login_at: iat, login_end: exp }, secret: SECRET, salt });
    const headers = { cookie: `${salt}=${session}` };
    await forAuth.logoutOtherDevices(revokd, await getToken({ req: { headers }, secret: SECRET, salt }));

    const config = { providers: [], secret: SECRET, trustHost: true, basePath: '/auth', skipCSRFCheck };
    const signOut = new Request('http://localhost/auth/signout', { method: 'POST', headers });
    await Auth(signOut, forAuth.protect(revokd, config));
    return [token];
  },
});

for (const [title, flags, Class] of [
  ['a node with the keys', KEYS, Revokd],
  ['a node without a key', ['--no-issuer'], Revokd],
  ['the edge variant without a key', ['--no-issuer'], Edge],
]) {
  test(`each logout works, and logs no refusal: ${title}`, async (t) => {
    const { url, child } = await singleNode(flags);
    t.after(() => stop(child));
    for (const [name, logout] of Object.entries(logouts)) {
      await t.test(name, async (t) => {
        const user = userOf(t, url, Class);
        const tokens = await logout(user);
        assert.deepEqual(await user.verdicts(...tokens), Array(tokens.length).fill('revoked'));
        assert.doesNotMatch(user.log.join('\n'), /refused|no key/);
      });
    }
    assert.doesNotMatch(await (await fetch(`${url}/metrics`)).text(), /^revokd_api_refused_total.*Logout/m);
  });
}

test('a logout by a request with several tokens fails unless they are of one login', async (t) => {
  const { url, child } = await singleNode(KEYS);
  t.after(() => stop(child));
  const user = userOf(t, url);
  const pass = (...tokens) => throughExpress(user, tokens.map((one) => expressOf(user, one)));
  const [token, refreshToken, gateway] = [user.issue({ iss: 'shop' }), user.issue(), user.issue({ sub: 'gateway' })];
  for (const [tokens, options] of [
    [[token, gateway], {}],
    [[gateway, token], { refreshToken }],
    [[gateway, refreshToken], { refreshToken }],
    [[gateway, token, refreshToken], { refreshToken }],
    [[token, user.issue()], { refreshToken }],
    [[token, user.issue({ iss: 'other' })], {}],
    [[token, user.issue({ sub: undefined })], {}],
  ]) {
    await assert.rejects(user.revokd.logout(await pass(...tokens), options), { status: 400, message: SEVERAL });
  }
  assert.deepEqual(await user.verdicts(token, refreshToken, gateway), ['active', 'active', 'active']);

  // A refresh token may lack the issuer or the user, or have the user in another claim.
  const { sub } = jwt.decode(token);
  const sid = randomUUID();
  for (const claims of [{}, { sub: undefined, userId: sub }, { sub: undefined, sid }]) {
    const tokens = [user.issue({ iss: 'shop', sid: claims.sid }), user.issue({ sid: undefined, ...claims })];
    await user.revokd.logout(await pass(...tokens));
    for (const one of tokens) assert.equal((await user.revokd.check(one)).verdict, 'revoked');
  }
});

test('two verified tokens of one login', async (t) => {
  for (const flags of [['--no-issuer'], KEYS.slice(0, 2), KEYS]) {
    const { url, child } = await singleNode(flags);
    t.after(() => stop(child));
    const user = userOf(t, url);
    const { revokd } = user;
    const verdicts = (...tokens) => Promise.all(tokens.map(async (one) => (await revokd.check(one)).verdict));
    const pass = async (first, second) => {
      const [token, other] = [sign(first), sign(second, REFRESH_SECRET)];
      const inHeader = (request, _, next) => (Object.assign(request.headers, bearer(token)), next());
      const verifiers = [expressOf(user, other, { secret: REFRESH_SECRET }), expressOf(user, token)];
      return [await throughExpress(user, inHeader, verifiers), token, other];
    };

    await t.test(`${flags}: a second token of the session needs no key`, async () => {
      for (const exp of [ago(-60), ago(-86_400)]) {
        const claims = { sub: randomUUID(), sid: randomUUID() };
        const [request, ...tokens] = await pass(claims, { ...claims, exp });
        await revokd.changePassword(request, () => {});
        assert.deepEqual(await verdicts(...tokens), ['active', 'active']);
        await revokd.logout(request);
        assert.deepEqual(await verdicts(...tokens), ['revoked', 'revoked']);
      }
    });

    await t.test(`${flags}: a logout of the other devices spares no token of another session unasked`, async () => {
      const sub = randomUUID();
      const [request, token, link] = await pass({ sub, sid: randomUUID() }, { sub, jti: randomUUID() });
      await assert.rejects(revokd.logoutOtherDevices(request), { status: 400, message: SEVERAL });
      await assert.rejects(revokd.changePassword(request, assert.fail), { status: 400, message: SEVERAL });
      await revokd.changePassword(verified(token), () => {});
      assert.deepEqual(await verdicts(token, link), ['active', 'revoked']);
    });

    if (flags.length === 2) continue; // The node lacks the key of a refresh token that is passed.
    await t.test(`${flags}: a refresh token that is passed may name its user in another way, or not`, async () => {
      const sid = randomUUID();
      for (const [first, second] of [
        [{ sub: 'ann' }, {}],
        [{ sub: '7' }, { sub: 7 }],
        [{ sub: '8', sid }, { userId: 8, sid }],
        [{ sub: '9', sid: `${sid}9` }, { email: 'nine@example.com', sid: `${sid}9` }],
      ]) {
        const [request, token, refreshToken] = await pass(first, { jti: randomUUID(), ...second });
        await revokd.logout(request, { refreshToken });
        assert.deepEqual(await verdicts(token, refreshToken), ['revoked', 'revoked']);
      }
    });
  }
});

test('what no adapter can verify for a node without a key', async (t) => {
  const { url, child } = await singleNode(['--no-issuer']);
  t.after(() => stop(child));
  const asToken = /To mark it, call the client with verified\(token\)/;
  const asRefreshToken = /To mark it, pass refreshToken: verified\(token\)/;

  for (const [name, pass] of Object.entries({ ...verifiers, 'socket.io': throughSocket })) {
    await t.test(`${name}: a refresh token with another secret`, async (t) => {
      const user = userOf(t, url);
      const [forged, refresh] = [user.issue({}, FORGER), user.issue({}, REFRESH_SECRET)];
      const request = await pass(user, user.issue(), {});
      for (const refreshToken of [forged, refresh]) {
        await assert.rejects(user.revokd.logout(request, { refreshToken }), { status: 400, message: asRefreshToken });
      }
      assert.match(user.log.join(), asRefreshToken);

      await user.revokd.logout(request, { refreshToken: verified(refresh) });
      assert.deepEqual(await user.verdicts(forged, refresh), ['active', 'revoked']);
    });
  }

  // These verifiers get no request, so the application passes the token's text.
  for (const [name, verify] of Object.entries({
    JwtService: (revokd, token) =>
      forPassport.protectJwtService(revokd, new JwtService({ secret: SECRET })).verifyAsync(token),
    async "Fastify's verify"(revokd, token) {
      await forFastify.verify(revokd, (await throughFastify({ revokd }, sign({ sub: 'ann' }))).server.jwt, token);
    },
    "Hono's verify": (revokd, token) => forHono.protectVerify(revokd, hono.verify)(token, SECRET, 'HS256'),
  })) {
    await t.test(`a plain token after ${name}`, async (t) => {
      const { revokd, issue, verdicts } = userOf(t, url);
      const token = issue();
      await verify(revokd, token);
      for (const method of ['logout', 'rotate', 'allowNow']) await assert.rejects(revokd[method](token), asToken);

      await revokd.logout(verified(token));
      assert.deepEqual(await verdicts(token), ['revoked']);
    });
  }

  await t.test("two tokens, of which one may be a gateway's", async (t) => {
    const user = userOf(t, url);
    const [token, gateway] = [user.issue(), user.issue({ sub: 'gateway' })];
    const request = await throughExpress(user, expressOf(user, token), expressOf(user, gateway));
    for (const refreshToken of [undefined, user.issue({}, FORGER)]) {
      await assert.rejects(user.revokd.logout(request, { refreshToken }), SEVERAL);
    }

    await user.revokd.logout(verified(token));
    assert.deepEqual(await user.verdicts(token, gateway), ['revoked', 'active']);
  });

  for (const [name, pass] of Object.entries({
    'express-jwt': (user, tokens) => throughExpress(user, tokens.map((one) => expressOf(user, one))),
    Passport: (user, tokens) => throughExpress(user, tokens.map((one) => passportOf(user, one))),
    async Hono({ revokd }, [token, refresh]) {
      let passed;
      const from = (cookie) => forHono.protect(revokd, hono.jwt, { secret: SECRET, alg: 'HS256', cookie });
      const app = new Hono().get('/', from('access'), from('refresh'), (c) => (passed = c).text(''));
      await app.request('/', { headers: { cookie: `access=${token}; refresh=${refresh}` } });
      return passed;
    },
  })) {
    for (const [method, want] of Object.entries({ logout: 'revoked', logoutOtherDevices: 'active' })) {
      await t.test(`${name}: ${method} after a second verifier for the refresh token, which runs last`, async (t) => {
        const user = userOf(t, url);
        const [access, refresh] = [user.issue(), user.issue()];
        const request = await pass(user, [access, refresh]);
        await user.revokd[method](request, { refreshToken: refresh });
        for (const token of [access, refresh]) assert.equal((await user.revokd.check(token)).verdict, want);
      });
    }
  }

  await t.test("a refresh token at MCP's /revoke", async (t) => {
    const user = userOf(t, url);
    const refresh = user.issue({}, REFRESH_SECRET);
    assert.equal(await revokeAtMcp(user, refresh), 500);
    assert.deepEqual(await user.verdicts(refresh), ['active']);
    assert.match(user.log.join(), /drop protectProvider.*revokd\.logout\(verified\(token\)\)/);

    async function revokeToken(_, { token }) {
      jwt.verify(token, REFRESH_SECRET);
      await user.revokd.logout(verified(token));
    }
    assert.equal(await revokeAtMcp(user, refresh, { revokeToken }, (_, provider) => provider), 200);
    assert.deepEqual(await user.verdicts(refresh), ['revoked']);
  });

  await t.test("MCP's /revoke with the application's own wrapper of the client", async (t) => {
    const user = userOf(t, url);
    const token = user.issue();
    assert.equal(await revokeAtMcp({ t, revokd: { logout: (text) => user.revokd.logout(text) } }, token), 200);
    assert.deepEqual(await user.verdicts(token), ['revoked']);
  });
});

// The oldest Hono has no jwk.
if (hono.verifyWithJwks) {
  test("Hono's jwk with a list of keys verifies a plain refresh token", async (t) => {
    const { jwk } = await import('hono/jwk');
    const { url, child } = await singleNode(['--no-issuer']);
    t.after(() => stop(child));
    const user = userOf(t, url);
    const [own, foreign] = [1, 2].map(() => generateKeyPairSync('ec', { namedCurve: 'P-256' }));
    const [token, refresh, forged] = [own, own, foreign].map(({ privateKey }) =>
      jwt.sign(jwt.decode(user.issue()), privateKey, { algorithm: 'ES256', keyid: 'k' }),
    );
    const keys = [{ ...own.publicKey.export({ format: 'jwk' }), kid: 'k', alg: 'ES256' }];
    const c = await throughHono(user, bearer(token), { secret: undefined, keys, alg: ['ES256'] }, jwk);

    await assert.rejects(user.revokd.logout(c, { refreshToken: forged }), { status: 400 });
    await user.revokd.logout(c, { refreshToken: refresh });
    assert.deepEqual(await user.verdicts(token, refresh, forged), ['revoked', 'revoked', 'active']);
  });
}

test("MCP's /revoke asks a node with the keys only once whether it has one", async (t) => {
  const { url, child } = await singleNode(KEYS);
  t.after(() => stop(child));
  const paths = [];
  const counting = (address, init) => (paths.push(address.split('/').at(-1)), fetch(address, init));
  const revokd = new Edge({ url, timeoutMs: 60_000, fetch: counting, log() {} });
  const provider = forMcp.protectProvider(revokd, mcpVerifier({}));
  for (const token of ['opaque', sign({ sub: 'ann' }), sign({ sub: 'ann' })]) await provider.revokeToken({}, { token });
  assert.equal(paths.filter((path) => path === 'Check').length, 1);
});
