// Every public way in which a framework verifies a token or ends a login, against a real node. The lists come from the
// frameworks' source. Those of Auth.js are in oauth.test.js, and withAuth is in nextjs.test.js.
import assert from 'node:assert/strict';
import { createSign, generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { promisify } from 'node:util';
import fastifyJwt from '@fastify/jwt';
import { revocationHandler } from '@modelcontextprotocol/sdk/server/auth/handlers/revoke.js';
import { requireBearerAuth } from '@modelcontextprotocol/sdk/server/auth/middleware/bearerAuth.js';
import { JwtService } from '@nestjs/jwt';
import { AuthGuard, PassportStrategy } from '@nestjs/passport';
import express from 'express';
import { expressjwt } from 'express-jwt';
import fastify from 'fastify';
import { Hono } from 'hono';
import * as hono from 'hono/jwt';
import jwt from 'jsonwebtoken';
import { Passport } from 'passport';
import { ExtractJwt, Strategy } from 'passport-jwt';
import { Revokd } from 'revokd';
import * as forExpress from 'revokd/express';
import * as forFastify from 'revokd/fastify';
import * as forHono from 'revokd/hono';
import * as forMcp from 'revokd/mcp';
import * as forPassport from 'revokd/passport';
import * as forSockets from 'revokd/socket.io';
import { Server } from 'socket.io';
import { io as connect } from 'socket.io-client';
import { SECRET, sign, singleNode, stop } from './cluster.js';

const bearer = (token) => ({ authorization: `Bearer ${token}` });
const login = (claims) => sign({ sub: 'ann', sid: randomUUID(), ...claims });

async function listen(t, server) {
  server.keepAliveTimeout = 0;
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

// A way takes a client, and returns a function from a token to a Response.

const inExpress = (middleware) => async (revokd, t) => {
  const app = express().set('env', 'test');
  const url = await listen(t, createServer(app.use(middleware(revokd), (_, response) => response.end())));
  return (token) => fetch(url, { headers: bearer(token) });
};

const inExpressJwt = (params) =>
  inExpress((revokd) => forExpress.protect(revokd, expressjwt, { secret: SECRET, algorithms: ['HS256'], ...params }));

const strategyOptions = { secretOrKey: SECRET, jwtFromRequest: ExtractJwt.fromAuthHeaderAsBearerToken() };
const inPassport = (middleware) =>
  inExpress((revokd) => {
    const Checked = forPassport.protect(revokd, Strategy);
    return middleware(new Passport().use(new Checked(strategyOptions, (claims, done) => done(null, claims))));
  });

/** The route is one that the hook leaves open. With `inBody` the header has another, good token. */
const inFastify =
  (route, { plugins = [{}], options = { except: ['/'] }, inBody, earlier } = {}) =>
  async (revokd, t) => {
    const app = fastify();
    for (const plugin of plugins) await app.register(fastifyJwt, { secret: SECRET, ...plugin });
    if (earlier) app.addHook('onRequest', earlier);
    app.addHook('onRequest', forFastify.protect(revokd, options));
    await app.register(async (child) => child.post('/', route)).ready();
    const url = await listen(t, app.server);
    return (token) => fetch(url, { method: 'POST', headers: bearer(inBody ? login() : token), body: token });
  };
const fromBody = { extractToken: ({ body }) => body };
const second = (more) => ({
  plugins: [{ namespace: 'a' }, { namespace: 'b', verify: fromBody, ...more }],
  inBody: true,
});

const inHono = (middleware) => (revokd) => {
  const app = new Hono().use(middleware(revokd)).get('/', (c) => c.text(''));
  return (token) => app.request('/', { headers: bearer(token) });
};
const inHonoRoute = (verify, ...args) =>
  inHono((revokd) => (c, next) => {
    return forHono.protectVerify(revokd, verify)(c.req.header('authorization').slice(7), ...args).then(() => next());
  });

const inSockets = (namespace, path) => async (revokd, t) => {
  const server = createServer();
  forSockets.protect(revokd, namespace(new Server(server)), (token) => jwt.verify(token, SECRET));
  const url = (await listen(t, server)) + path;
  return (token) => {
    const socket = connect(url, { transports: ['websocket'], forceNew: true, reconnection: false, auth: { token } });
    return new Promise((resolve) => {
      socket.on('connect', () => resolve(new Response()));
      socket.on('connect_error', ({ message, data }) => resolve(new Response(message, data)));
    }).finally(() => socket.close());
  };
};

const verifier = { verifyAccessToken: async (token) => ({ token, scopes: [], expiresAt: jwt.decode(token).exp }) };

const ways = {
  'express-jwt': inExpressJwt(),
  'express-jwt with an optional login': inExpressJwt({ credentialsRequired: false }),
  'express-jwt with isRevoked': inExpressJwt({ isRevoked: () => false }),

  'Fastify: the hook': inFastify(async () => '', { options: {} }),
  'Fastify: jwtVerify()': inFastify((request) => request.jwtVerify()),
  'Fastify: jwtVerify() on single routes': inFastify((r) => r.jwtVerify(), { options: { required: false } }),
  'Fastify: jwtVerify(callback)': inFastify((r) => promisify(r.jwtVerify).call(r)),
  'Fastify: jwtVerify(options)': inFastify((r) => r.jwtVerify(fromBody), { inBody: true }),
  'Fastify: jwtVerify({ verify })': inFastify((r) => r.jwtVerify({ verify: fromBody }), { inBody: true, options: {} }),
  'Fastify: jwtVerify(options, callback)': inFastify((r) => promisify(r.jwtVerify).call(r, fromBody), { inBody: true }),
  'Fastify: jwtVerify of a namespace': inFastify((r) => r.bJwtVerify(), second()),
  'Fastify: a renamed jwtVerify': inFastify((r) => r.renew(), second({ jwtVerify: 'renew', jwtDecode: 'read' })),
  'Fastify: jwt.verify(token)': inFastify(async ({ server, body }) => server.jwt.verify(body)),
  'Fastify: jwt.verify behind another hook': inFastify((r) => r.server.jwt.verify(r.body), { earlier: async () => {} }),
  'Fastify: jwt.verify(token, {}, callback)': inFastify(({ server, body }) => promisify(server.jwt.verify)(body, {})),
  'Fastify: jwt.verify of a namespace': inFastify(async ({ server, body }) => server.jwt.b.verify(body), second()),
  'Fastify: jwt.verify with a key function': inFastify((r) => r.server.jwt.verify(r.body, { key: async () => SECRET })),

  'Passport: authenticate': inPassport((passport) => passport.authenticate('jwt', { session: false })),
  'Passport: authorize': inPassport((passport) => passport.authorize('jwt')),
  'Passport: a callback': inPassport((passport) => (request, response) => {
    passport.authenticate('jwt', (_, user) => response.sendStatus(user ? 200 : 401))(request, response);
  }),
  'NestJS: AuthGuard': inExpress((revokd) => {
    const name = randomUUID();
    new (class extends PassportStrategy(forPassport.protect(Strategy), name) {
      validate = (claims) => claims;
    })({ ...strategyOptions, revokd });
    return (request, response, next) => {
      const context = { switchToHttp: () => ({ getRequest: () => request, getResponse: () => response }) };
      new (AuthGuard(name))().canActivate(context).then(() => next(), next);
    };
  }),
  'NestJS: JwtService.verifyAsync': inExpress((revokd) => {
    const service = forPassport.protectJwtService(revokd, new JwtService({ secret: SECRET }));
    assert.throws(() => service.verify(login()), /verifyAsync/);
    return ({ headers }, _, next) => service.verifyAsync(headers.authorization.slice(7)).then(() => next(), next);
  }),

  'Hono: jwt': inHono((revokd) => forHono.protect(revokd, hono.jwt, { secret: SECRET, alg: 'HS256' })),
  'Hono: verify': inHonoRoute(hono.verify, SECRET, 'HS256'),

  'socket.io: the server': inSockets((io) => io, '/'),
  'socket.io: a namespace': inSockets((io) => io.of('/chat'), '/chat'),
  'socket.io: a dynamic namespace': inSockets((io) => io.of(/^\/room-\d$/), '/room-1'),

  'MCP: requireBearerAuth': inExpress((revokd) => [requireBearerAuth({ verifier }), forMcp.protect(revokd)]),
};

// The oldest Hono has no key sets.
if (hono.verifyWithJwks) {
  const { jwk } = await import('hono/jwk');
  const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const keys = [{ ...publicKey.export({ format: 'jwk' }), kid: 'k', alg: 'RS256' }];
  const withRsa = (way) => (revokd) => (token) => {
    const signed = `${Buffer.from('{"alg":"RS256","kid":"k"}').toString('base64url')}.${token.split('.')[1]}`;
    return way(revokd)(`${signed}.${createSign('sha256').update(signed).sign(privateKey, 'base64url')}`);
  };
  ways['Hono: jwk'] = withRsa(inHono((revokd) => forHono.protect(revokd, jwk, { keys, alg: ['RS256'] })));
  ways['Hono: verifyWithJwks'] = withRsa(inHonoRoute(hono.verifyWithJwks, { keys, allowedAlgorithms: ['RS256'] }));
}

test('verifiers', async (t) => {
  const [node, log] = [await singleNode(), []];
  const revokd = new Revokd({ url: node.url, timeoutMs: 60_000, settleMs: 0, log: (line) => log.push(line) });
  t.after(() => Promise.all([revokd.close(), stop(node.child)]));
  const revoked = async (token = login()) => (await revokd.logout(token), token);

  await t.test('Fastify: jwt.verify withholds the reply and logs, and throws once the verdict is cached', async (t) => {
    let runs = 0;
    const send = await inFastify(async ({ server, body }, reply) => {
      reply.header('access-control-allow-origin', '*');
      server.jwt.verify(body);
      runs++;
      reply.raw.setHeader('x-token', 'new');
      reply.header('set-cookie', 't=new').send('new');
      assert.equal(reply.sent, true);
    })(revokd, t);
    const token = await revoked();
    for (const { status, headers } of [await send(token), await send(token)]) {
      const values = ['access-control-allow-origin', 'set-cookie', 'x-token'].map((name) => headers.get(name));
      assert.deepEqual([status, values, runs], [401, ['*', null, null], 1]);
    }
    assert.match(log.join(), /jwt.verify .* revoked/);
    const tokens = await Promise.all([0, 1, 2, 3, 4, 5].map((i) => (i % 2 ? revoked() : login())));
    const bodies = await Promise.all(tokens.map(async (token) => (await send(token)).text()));
    assert.deepEqual(bodies.map((body) => body === 'new'), [true, false, true, false, true, false]);
  });

  for (const [name, way] of Object.entries(ways)) {
    await t.test(name, async (t) => {
      const [send, token] = [await way(revokd, t), login()];
      assert.equal((await send(await revoked())).status, 401, 'the first request of the application');
      assert.equal((await send(token)).status, 200);
      assert.equal((await send(await revoked(token))).status, 401);

      for (const [fault, passes] of [
        [{ cause: 'unanswered' }, true],
        [{ cause: 'unanswered', permanent: true }, false],
        [{ cause: 'lifetime' }, false],
      ]) {
        const response = await (await way({ check: async () => ({ verdict: 'unknown', ...fault }) }, t))(token);
        assert.equal(response.status, 503);
        assert.match(await response.text(), passes ? /cannot be judged now/ : /Logins cannot be checked or changed/);
        assert.ok(passes || !response.headers.has('retry-after'));
      }
    });
  }

  await t.test('Fastify: decoding, opt-outs and own checks work as without the adapter', async (t) => {
    const old = Math.floor(Date.now() / 1000) - 7200;
    for (const [route, token] of [
      [(r) => r.jwtDecode(), await revoked()],
      [async (r) => r.server.jwt.decode(r.body), await revoked()],
      [(r) => r.jwtVerify({ ignoreExpiration: true }), login({ iat: old, exp: old + 60 })],
      [(r) => r.jwtVerify().then(assert.fail, () => (assert.equal(r.user, null), 'guest')), await revoked()],
      [(r) => (r.server.jwt.verify(r.body), revokd.check(r.body)), await revoked()],
      [(r) => revokd.checkClaims(r.server.jwt.verify(r.body)), await revoked()],
    ]) {
      assert.equal((await (await inFastify(route)(revokd, t))(token)).status, 200, String(route));
    }
    assert.match(log.join(), /a verifier ignores exp/);
  });

  await t.test('Fastify: an outage behind jwt.verify gives 503, and a long one stops the handler', async (t) => {
    // A wrong credential makes an outage old at once.
    const url = await listen(t, createServer((_, response) => response.writeHead(401).end()));
    const denied = new Revokd({ url, timeoutMs: 60_000, log: () => {} });
    t.after(() => denied.close());
    let runs = 0;
    const send = await inFastify(async ({ server, body }, reply) => {
      try {
        server.jwt.verify(body);
        runs++;
        await denied.allowNow(body);
      } catch {
        reply.code(401);
      }
      return '';
    })(denied, t);
    assert.deepEqual([(await send(login())).status, (await send(login())).status, runs], [503, 503, 1]);
  });

  await t.test('Fastify: a second token does not replace the one that a request logs out', async (t) => {
    const route = (r) => r.jwtVerify(fromBody).then(() => revokd.logout(r));
    const token = login();
    assert.equal((await (await inFastify(route, { options: {}, inBody: true })(revokd, t))(token)).status, 200);
    await revokd.allow(token);
  });

  await t.test('Fastify: a route that verifies and rotates keeps the grace period and detects reuse', async (t) => {
    for (const verify of [(r) => r.jwtVerify(), (r) => r.server.jwt.verify(r.body)]) {
      const send = await inFastify(async (r) => (await verify(r), login(await revokd.rotate(r.body))))(revokd, t);
      const first = login();
      const next = await (await send(first)).text();
      assert.equal((await send(first)).status, 200);
      const latest = await (await send(next)).text();
      await revokd.allow(latest);
      assert.match(await (await send(first)).text(), /used before/);
      assert.equal((await send(latest)).status, 401);
    }
  });

  await t.test('Passport: req.logout revokes the token, or reports the failure', async (t) => {
    const failing = { check: (token) => revokd.check(token), logout: () => Promise.reject(new Error('down')) };
    // Passport's logout demands a session, also if the login has used none.
    const session = (r, _, next) => ((r.session = { save: setImmediate, regenerate: setImmediate }), next());
    for (const logout of [(r, _, next) => r.logout(next), (r, _, next) => r.logOut({}, next)]) {
      const way = inPassport((passport) => [session, passport.authenticate('jwt', { session: false }), logout]);
      const [send, token] = [await way(revokd, t), login()];
      assert.equal((await (await way(failing, t))(token)).status, 500);
      assert.deepEqual([(await send(token)).status, (await send(token)).status], [200, 401]);
    }
  });

  await t.test("MCP: the SDK's revocation endpoint revokes a JWT, and the provider gets every token", async (t) => {
    const provider = forMcp.protectProvider(revokd, {
      seen: [],
      clientsStore: { getClient: (id) => ({ client_id: id }) },
      async revokeToken(_, { token }) {
        this.seen.push(token);
      },
    });
    const url = await listen(t, createServer(express().use(revocationHandler({ provider, rateLimit: false }))));
    const tokens = [login(), 'opaque'];
    for (const token of tokens) {
      const body = new URLSearchParams({ client_id: 'app', token });
      assert.equal((await fetch(url, { method: 'POST', body })).status, 200);
    }
    assert.deepEqual([(await revokd.check(tokens[0])).verdict, provider.seen], ['revoked', tokens]);
  });
});
