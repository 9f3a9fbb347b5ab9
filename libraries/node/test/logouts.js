// Serves the applications that libraries/logouts compares with the last release's library and with today's.
import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Auth, skipCSRFCheck } from '@auth/core';
import fastifyJwt from '@fastify/jwt';
import { getRequestListener } from '@hono/node-server';
import { InvalidTokenError } from '@modelcontextprotocol/sdk/server/auth/errors.js';
import { revocationHandler } from '@modelcontextprotocol/sdk/server/auth/handlers/revoke.js';
import { requireBearerAuth } from '@modelcontextprotocol/sdk/server/auth/middleware/bearerAuth.js';
import { JwtService } from '@nestjs/jwt';
import express from 'express';
import { expressjwt } from 'express-jwt';
import fastify from 'fastify';
import { Hono } from 'hono';
import { jwt as honoJwt } from 'hono/jwt';
import jwt from 'jsonwebtoken';
import { Passport } from 'passport';
import { Strategy } from 'passport-jwt';
import { Revokd } from 'revokd';
import * as forAuth from 'revokd/authjs';
import * as forExpress from 'revokd/express';
import * as forFastify from 'revokd/fastify';
import * as forHono from 'revokd/hono';
import * as forMcp from 'revokd/mcp';
import * as forPassport from 'revokd/passport';
import * as forSockets from 'revokd/socket.io';
import { Server } from 'socket.io';
import { io as connect } from 'socket.io-client';

const { JWT_SECRET: secret, LOGIN } = process.env;
const cookie = ({ headers }, name) => headers.cookie.match(`${name}=([^;]+)`)?.[1];
const accessOf = (r) => (LOGIN === 'cookies' ? cookie(r, 'access') : r.headers.authorization?.slice(7));
const refreshOf = (r) => (LOGIN === 'cookies' ? cookie(r, 'refresh') : r.headers['x-refresh-token']);
const ok = (_, response) => response.end();

const front = express();
const server = front.listen(0, '127.0.0.1');
server.keepAliveTimeout = 0;
await once(server, 'listening');
const url = `http://127.0.0.1:${server.address().port}`;
const sockets = new Server(server, { path: '/sockets' });

/** Returns the routes behind a middleware. */
function behind(revokd, guard, loginOf = (request) => request) {
  const logout = async (request, response) =>
    response.json(await revokd.logout(loginOf(request), { refreshToken: refreshOf(request) }));
  return express.Router().post('/public', ok).post('/me', guard, ok).post('/logout', guard, logout);
}

// Each returns a handler for /me, /public and its logouts.
const adapters = {
  express(revokd, times) {
    const options = { secret, algorithms: ['HS256'], getToken: accessOf, ...times };
    return behind(revokd, forExpress.protect(revokd, expressjwt, options));
  },

  passport(revokd, times) {
    const options = { secretOrKey: secret, jwtFromRequest: accessOf, ...times };
    const strategy = new (forPassport.protect(revokd, Strategy))(options, (claims, done) => done(null, claims));
    const guard = new Passport().use(strategy).authenticate('jwt', { session: false });
    const session = { save: (done) => done(), regenerate: (done) => done() }; // req.logout needs one
    const logout = (request, _, next) => Object.assign(request, { session }).logout(next);
    return behind(revokd, guard).post('/logout-own', guard, logout, ok);
  },

  nest(revokd, verifyOptions) {
    const service = forPassport.protectJwtService(revokd, new JwtService({ secret, verifyOptions }));
    return behind(revokd, (request, _, next) => service.verifyAsync(accessOf(request)).then(() => next()), accessOf);
  },

  async fastify(revokd, times) {
    const app = await fastify().register(fastifyJwt, { secret, verify: { extractToken: accessOf, ...times } });
    app.addContentTypeParser('*', async () => {});
    app.addHook('onRequest', forFastify.protect(revokd, { except: ['/public'] }));
    app.post('/me', async () => '').post('/public', async () => '');
    await app.post('/logout', (request) => revokd.logout(request, { refreshToken: refreshOf(request) })).ready();
    return (request, response) => app.routing(request, response);
  },

  hono(revokd, { ignoreExpiration }) {
    const options = { secret, alg: 'HS256', cookie: 'access', verification: { exp: !ignoreExpiration } };
    const app = new Hono()
      .post('/public', (c) => c.text(''))
      .use(forHono.protect(revokd, honoJwt, options))
      .post('/me', (c) => c.text(''))
      .post('/logout', async (c) => c.json(await revokd.logout(c, { refreshToken: refreshOf(c.env.incoming) })));
    return getRequestListener(app.fetch, { overrideGlobalObjects: false });
  },

  mcp(revokd, times) {
    const provider = forMcp.protectProvider(revokd, {
      clientsStore: { getClient: (id) => ({ client_id: id }) },
      async verifyAccessToken(token) {
        try {
          return { token, scopes: [], expiresAt: 2 ** 32, extra: jwt.verify(token, secret, times) };
        } catch ({ message }) {
          throw new InvalidTokenError(message);
        }
      },
    });
    const toHeader = (request, _, next) => {
      request.headers.authorization = `Bearer ${accessOf(request)}`;
      next();
    };
    const guard = [toHeader, requireBearerAuth({ verifier: provider }), forMcp.protect(revokd)];
    return behind(revokd, guard).use('/logout-own', revocationHandler({ provider, rateLimit: false }));
  },

  // A request becomes a connection.
  'socket.io'(revokd, times) {
    const namespace = sockets.of(`/${randomUUID()}`);
    forSockets.protect(revokd, namespace, (token) => jwt.verify(token, secret, times));
    let latest;
    namespace.on('connection', (socket) => (latest = socket));
    const guard = (request, response, next) => {
      const options = { path: '/sockets', transports: ['websocket'], forceNew: true };
      const socket = connect(url + namespace.name, { ...options, auth: { token: accessOf(request) } });
      socket.on('connect', next).on('connect_error', ({ data }) => next(data));
      response.on('close', () => socket.close());
    };
    return behind(revokd, guard, () => latest);
  },

  // The access token is the session's cookie. One without a sid is from before the adapter.
  authjs(revokd, times) {
    const decode = ({ token }) => {
      const claims = jwt.verify(token, secret, times);
      return claims.sid ? { ...claims, login_at: claims.iat, login_end: claims.exp } : claims;
    };
    const own = { providers: [], secret, trustHost: true, basePath: '/auth', skipCSRFCheck, logger: { error() {} } };
    const config = forAuth.protect(revokd, { ...own, jwt: { decode } });
    const call = (request, method, action) => {
      const headers = { cookie: `authjs.session-token=${accessOf(request)}` };
      return Auth(new Request(`${url}/auth/${action}`, { method, headers }), config);
    };
    const session = async (request) => (await call(request, 'GET', 'session')).json();
    return express
      .Router()
      .post('/public', ok)
      .post('/me', async (request, response) => response.sendStatus((await session(request)) ? 200 : 401))
      .post('/logout-own', (request, _, next) => call(request, 'POST', 'signout').then(() => next()), ok);
  },
};
const logouts = { passport: ['logout', 'logout-own'], mcp: ['logout', 'logout-own'], authjs: ['logout-own'] };

const renew = (revokd) => async (request, response) => {
  const claims = { ...jwt.verify(refreshOf(request), secret), ...(await revokd.rotate(refreshOf(request))) };
  const issue = (type) => jwt.sign({ ...claims, type, token_type: type, jti: randomUUID() }, secret);
  response.json({ access: issue('access'), refresh: issue('refresh') });
};

// Public routes that take both tokens.
const withAccess = (request, response, next) => (accessOf(request) ? next() : response.sendStatus(401));
const logoutBoth = (revokd) => async (request, response) =>
  response.json(await revokd.logout(accessOf(request), { refreshToken: refreshOf(request) }));

const listed = [];
for (const [adapter, make] of Object.entries(adapters)) {
  for (const ignoreExpiration of [false, true]) {
    const revokd = new Revokd({ maxLagMs: 0, timeoutMs: 60_000, follower: false });
    const name = adapter + (ignoreExpiration ? '-ignoring-exp' : '');
    front.post(`/${name}/renew`, renew(revokd)).use(`/${name}`, await make(revokd, { ignoreExpiration }));
    const routes = [...(logouts[adapter] ?? ['logout']), ...(ignoreExpiration ? [] : ['renew', 'public'])];
    if (name === 'express') {
      front.post('/express/renew-both', withAccess, renew(revokd));
      front.post('/express/logout-both', withAccess, logoutBoth(revokd));
      routes.push('renew-both', 'logout-both');
    }
    listed.push({ name, url: `${url}/${name}`, routes });
  }
}
front.use((error, _, response, next) =>
  error.status || /Token/.test(error.name) ? response.sendStatus(error.status ?? 401) : next(error),
);
console.log(JSON.stringify(listed));
