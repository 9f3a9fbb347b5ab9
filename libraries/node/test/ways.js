// Every public way in which a framework verifies a token. The lists come from the frameworks' source.
//
// A way takes a client, a test and the choices of the application, and returns a function from a token to a Response.
// Without a client it is the same application without the adapter. The choices are:
//
//   times     ignoreExpiration, clockTolerance and maxAge, as jsonwebtoken takes them
//   settings  the options of the adapter
//   broken    functions that run in place of the application's, by name
//   ran       called with the name of each function of the application that runs
import assert from 'node:assert/strict';
import { createHmac, createSign, generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { promisify } from 'node:util';
import fastifyJwt from '@fastify/jwt';
import { InvalidTokenError } from '@modelcontextprotocol/sdk/server/auth/errors.js';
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
import * as forExpress from 'revokd/express';
import * as forFastify from 'revokd/fastify';
import * as forHono from 'revokd/hono';
import * as forMcp from 'revokd/mcp';
import * as forPassport from 'revokd/passport';
import * as forSockets from 'revokd/socket.io';
import { Server } from 'socket.io';
import { io as connect } from 'socket.io-client';
import { SECRET, sign } from './cluster.js';

export const bearer = (token) => ({ authorization: `Bearer ${token}` });
export const login = (claims) => sign({ sub: 'ann', sid: randomUUID(), ...claims });

export async function listen(t, server) {
  server.keepAliveTimeout = 0;
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

/** Returns a function of the application that reports its calls. */
export const counted =
  ({ ran, broken }, name, own) =>
  (...args) => (ran?.(name), (broken?.[name] ?? own)(...args));

/** The application's own denylist. */
const isDenied = (claims) => claims.denied === true;

const fromHeader = ExtractJwt.fromAuthHeaderAsBearerToken();

export const inExpress =
  (middleware) =>
  async (revokd, t, choices = {}) => {
    const app = express()
      .use(middleware(revokd, choices), ({ auth, user, account }, response) => response.json(auth ?? user ?? account))
      .use((error, _, response, next) =>
        response.headersSent ? next(error) : response.status(error.status ?? 500).send(error.message),
      );
    const url = await listen(t, createServer(app));
    return (token) => fetch(url, { headers: bearer(token) });
  };

const inExpressJwt = (more = () => ({})) =>
  inExpress((revokd, choices) => {
    const secret = counted(choices, 'secret', () => SECRET);
    const params = { secret, algorithms: ['HS256'], ...choices.times, ...more(choices) };
    if (!revokd) return expressjwt(params);
    return forExpress.protect(revokd, expressjwt, { ...params, ...(!params.isRevoked && choices.settings) });
  });

const strategyOptions = (choices) => ({
  secretOrKeyProvider: counted(choices, 'secretOrKeyProvider', (request, token, done) => done(null, SECRET)),
  jwtFromRequest: counted(choices, 'jwtFromRequest', fromHeader),
  ignoreExpiration: choices.times?.ignoreExpiration,
  jsonWebTokenOptions: choices.times,
});

export const inPassport = (middleware) =>
  inExpress((revokd, choices) => {
    const Class = revokd ? forPassport.protect(revokd, Strategy, choices.settings) : Strategy;
    const own = (claims, done) => done(null, !isDenied(claims) && claims);
    function verify(claims, done) {
      return counted(choices, `the callback of ${this?.name}`, own)(claims, done);
    }
    return middleware(new Passport().use(new Class(strategyOptions(choices), verify)));
  });

/** The route is one that the hook leaves open. With `inBody` the header has another, good token. */
export const inFastify =
  (route, { plugins = [{}], options = { except: ['/'] }, inBody, earlier } = {}) =>
  async (revokd, t, choices = {}) => {
    const app = fastify().decorate('revokd', revokd);
    const { clockTolerance = 0, ...times } = choices.times ?? {};
    for (const plugin of plugins) {
      const verify = { ...times, clockTolerance: clockTolerance * 1000, ...plugin.verify };
      const trusted = counted(choices, 'trusted', (_, claims) => !isDenied(claims));
      await app.register(fastifyJwt, { secret: SECRET, trusted, ...plugin, verify });
    }
    if (earlier) app.addHook('onRequest', earlier);
    if (revokd) app.addHook('onRequest', forFastify.protect(revokd, { ...options, ...choices.settings }));
    else if (!options.except && options.required !== false) app.addHook('onRequest', (r) => r.jwtVerify());
    await app.register(async (child) => child.post('/', route)).ready();
    const url = await listen(t, app.server);
    return (token) => fetch(url, { method: 'POST', headers: bearer(inBody ? login() : token), body: token });
  };
export const fromBody = { extractToken: ({ body }) => body };
const verifyBody = async ({ server, body }) => server.jwt.verify(body);
const verifyIn = async ({ server: { revokd }, body }, jwt) =>
  revokd ? forFastify.verify(revokd, jwt, body) : jwt.verify(body);
const keyFunction = { key: async () => SECRET };
const second = (more) => ({
  plugins: [{ namespace: 'a' }, { namespace: 'b', verify: fromBody, ...more }],
  inBody: true,
});
const renamed = second({ jwtVerify: 'renew', jwtDecode: 'read' });

const inHono =
  (middleware) =>
  (revokd, _, choices = {}) => {
    const app = new Hono()
      .use(middleware(revokd, { exp: !choices.times?.ignoreExpiration }, choices))
      .get('/', (c) => c.json(c.get('jwtPayload')))
      .onError((error, c) => error.getResponse?.() ?? c.text(error.name, 401));
    return (token) => app.request('/', { headers: bearer(token) });
  };
const inHonoMiddleware = (make, options) =>
  inHono((revokd, verification, { settings }) => {
    const all = { ...options, verification };
    return revokd ? forHono.protect(revokd, make, { ...all, ...settings }) : make(all);
  });
const inHonoRoute = (own, argumentsOf) =>
  inHono((revokd, verification, choices) => async (c, next) => {
    const verify = counted(choices, 'verify', own);
    const args = [c.req.header('authorization').slice(7), ...argumentsOf(verification)];
    c.set('jwtPayload', await (revokd ? forHono.protectVerify(revokd, verify) : verify)(...args));
    await next();
  });

const verifierOf = (choices) => counted(choices, 'verify', (token) => jwt.verify(token, SECRET, choices.times));

/** The usual middleware of an application that uses socket.io without the adapter. */
const ownLogin = (verify) => async (socket, next) => {
  try {
    assert.ok((socket.data.auth = await verify(socket.handshake.auth.token)));
    next();
  } catch {
    next(Object.assign(new Error('the token is not valid'), { data: { status: 401 } }));
  }
};

const inSockets =
  (namespaceOf, path) =>
  async (revokd, t, choices = {}) => {
    const server = createServer();
    const namespace = namespaceOf(new Server(server));
    if (revokd) forSockets.protect(revokd, namespace, verifierOf(choices));
    else namespace.use(ownLogin(verifierOf(choices)));
    namespace.on('connection', (socket) => socket.on('me', (answer) => answer(socket.data.auth)));
    const url = (await listen(t, server)) + path;
    return (token) => {
      const socket = connect(url, { transports: ['websocket'], forceNew: true, reconnection: false, auth: { token } });
      return new Promise((resolve) => {
        socket.on('connect', () => socket.emit('me', (claims) => resolve(Response.json(claims))));
        socket.on('connect_error', ({ message, data }) => resolve(new Response(message, data)));
        socket.on('disconnect', (reason) => resolve(new Response(reason, { status: 410 })));
      }).finally(() => socket.close());
    };
  };

export const mcpVerifier = (choices) => ({
  async verifyAccessToken(token) {
    try {
      // The SDK checks this time in place of exp.
      return { token, scopes: [], expiresAt: 2 ** 32, extra: await verifierOf(choices)(token) };
    } catch (error) {
      throw new InvalidTokenError(error?.message);
    }
  },
});

export const ways = {
  'express-jwt': inExpressJwt(),
  'express-jwt: an optional login': inExpressJwt(() => ({ credentialsRequired: false })),
  'express-jwt: getToken': inExpressJwt((choices) => ({ getToken: counted(choices, 'getToken', fromHeader) })),
  'express-jwt: onExpired': inExpressJwt((choices) => ({ onExpired: counted(choices, 'onExpired', () => {}) })),
  'express-jwt: isRevoked': inExpressJwt((choices) => ({
    isRevoked: counted(choices, 'isRevoked', (_, { payload }) => isDenied(payload)),
  })),

  'Fastify: the hook': inFastify(async ({ user }) => user, { options: {} }),
  'Fastify: jwtVerify()': inFastify((request) => request.jwtVerify()),
  'Fastify: jwtVerify() on single routes': inFastify((r) => r.jwtVerify(), { options: { required: false } }),
  'Fastify: jwtVerify(callback)': inFastify((r) => promisify(r.jwtVerify).call(r)),
  'Fastify: jwtVerify(options)': inFastify((r) => r.jwtVerify(fromBody), { inBody: true }),
  'Fastify: jwtVerify({ verify })': inFastify((r) => r.jwtVerify({ verify: fromBody }), { inBody: true, options: {} }),
  'Fastify: jwtVerify(options, callback)': inFastify((r) => promisify(r.jwtVerify).call(r, fromBody), { inBody: true }),
  'Fastify: jwtVerify of a namespace': inFastify((r) => r.bJwtVerify(), second()),
  'Fastify: a renamed jwtVerify': inFastify((r) => r.renew(), renamed),
  'Fastify: a renamed jwtVerify(callback)': inFastify((r) => promisify(r.renew).call(r), renamed),
  'Fastify: jwt.verify(token) behind the hook': inFastify(verifyBody, { options: {} }),
  'Fastify: jwt.verify behind two hooks': inFastify(verifyBody, { options: {}, earlier: async () => {} }),
  'Fastify: jwt.verify(token, callback)': inFastify((r) => promisify(r.server.jwt.verify)(r.body), { options: {} }),
  'Fastify: jwt.verify with a key function': inFastify((r) => r.server.jwt.verify(r.body, keyFunction)),
  'Fastify: the same with a callback': inFastify((r) => promisify(r.server.jwt.verify)(r.body, keyFunction)),
  'Fastify: verify': inFastify((r) => verifyIn(r, r.server.jwt)),
  'Fastify: verify of a namespace': inFastify((r) => verifyIn(r, r.server.jwt.b), second()),

  'Passport: authenticate': inPassport((passport) => passport.authenticate('jwt', { session: false })),
  'Passport: authorize': inPassport((passport) => passport.authorize('jwt')),
  'Passport: a callback': inPassport((passport) => (request, response) => {
    passport.authenticate('jwt', (_, user) => response.sendStatus(user ? 200 : 401))(request, response);
  }),
  'NestJS: AuthGuard': inExpress((revokd, choices) => {
    const name = randomUUID();
    new (class extends PassportStrategy(revokd ? forPassport.protect(Strategy, choices.settings) : Strategy, name) {
      validate = counted(choices, 'validate', (claims) => !isDenied(claims) && claims);
    })({ ...strategyOptions(choices), revokd });
    return (request, response, next) => {
      const context = { switchToHttp: () => ({ getRequest: () => request, getResponse: () => response }) };
      new (AuthGuard(name))().canActivate(context).then(() => next(), next);
    };
  }),
  'NestJS: JwtService.verifyAsync': inExpress((revokd, { times }) => {
    const service = new JwtService({ secret: SECRET, verifyOptions: times });
    if (revokd) assert.throws(() => forPassport.protectJwtService(revokd, service).verify(login()), /verifyAsync/);
    return ({ headers }, _, next) => service.verifyAsync(headers.authorization.slice(7)).then(() => next(), next);
  }),

  'Hono: jwt': inHonoMiddleware(hono.jwt, { secret: SECRET, alg: 'HS256' }),
  // The oldest Hono takes only the algorithm.
  'Hono: verify': inHonoRoute(hono.verify, (v) => [SECRET, hono.verifyWithJwks ? { alg: 'HS256', ...v } : 'HS256']),

  'socket.io: the server': inSockets((io) => io, '/'),
  'socket.io: a namespace': inSockets((io) => io.of('/chat'), '/chat'),
  'socket.io: a dynamic namespace': inSockets((io) => io.of(/^\/room-\d$/), '/room-1'),

  'MCP: requireBearerAuth': inExpress((revokd, choices) => [
    requireBearerAuth({ verifier: mcpVerifier(choices) }),
    ...(revokd ? [forMcp.protect(revokd)] : []),
  ]),
};

// The oldest Hono has no key sets.
if (hono.verifyWithJwks) {
  const { jwk } = await import('hono/jwk');
  const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const keys = [{ ...publicKey.export({ format: 'jwk' }), kid: 'k', alg: 'RS256' }];
  const toRsa = (token) => {
    const [header, payload, signature] = token.split('.');
    const valid = signature === createHmac('sha256', SECRET).update(`${header}.${payload}`).digest('base64url');
    const signed = `${Buffer.from('{"alg":"RS256","kid":"k"}').toString('base64url')}.${payload}`;
    return `${signed}.${valid ? createSign('sha256').update(signed).sign(privateKey, 'base64url') : signature}`;
  };
  const withRsa =
    (way) =>
    (...args) => {
      const send = way(...args);
      return (token) => send(toRsa(token));
    };
  ways['Hono: jwk'] = withRsa(inHonoMiddleware(jwk, { keys, alg: ['RS256'] }));
  ways['Hono: verifyWithJwks'] = withRsa(
    inHonoRoute(hono.verifyWithJwks, (verification) => [{ keys, allowedAlgorithms: ['RS256'], verification }]),
  );
}
