// How the adapters refuse: in an outage, beside the application's error handler, and on long connections.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import fastifyJwt from '@fastify/jwt';
import express from 'express';
import { expressjwt } from 'express-jwt';
import fastify from 'fastify';
import { Hono } from 'hono';
import { jwt as honoJwt } from 'hono/jwt';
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
import { SECRET, sign, until } from './cluster.js';

async function listen(t, server) {
  server.keepAliveTimeout = 0;
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

/** Returns an application with CORS and an error handler that turns everything into 401. */
function withHandler(guard, seen) {
  return express()
    .use((request, response, next) => (response.set('access-control-allow-origin', '*'), next()))
    .use(guard, (request, response) => (seen.push('route'), response.end()))
    .use((error, request, response, next) => {
      seen.push(error);
      return response.headersSent ? next(error) : response.sendStatus(401);
    });
}

function passportOf(revokd, settings) {
  const options = { secretOrKey: SECRET, jwtFromRequest: ExtractJwt.fromAuthHeaderAsBearerToken() };
  const Checked = forPassport.protect(revokd, Strategy, settings);
  return new Passport().use(new Checked(options, (claims, done) => done(null, claims)));
}

// Each returns a listener. `seen` gets the errors of the application's handler, and "route" if the route runs.
const frameworks = {
  express: (revokd, settings, seen) =>
    withHandler(forExpress.protect(revokd, expressjwt, { secret: SECRET, algorithms: ['HS256'], ...settings }), seen),
  passport: (revokd, settings, seen) =>
    withHandler(passportOf(revokd, settings).authenticate('jwt', { session: false, failWithError: true }), seen),
  'passport with a callback'(revokd, settings, seen) {
    const passport = passportOf(revokd, settings);
    const guard = (request, response, next) =>
      passport.authenticate('jwt', (error, user) => next(user ? undefined : (error ?? 'no user')))(request, response);
    return withHandler(guard, seen);
  },
  async fastify(revokd, settings, seen) {
    const app = await fastify().register(fastifyJwt, { secret: SECRET });
    const guard = forFastify.protect(revokd, settings);
    app.addHook('onRequest', async (request, reply) => {
      reply.header('access-control-allow-origin', '*');
      await guard(request, reply);
      seen.push('route');
    });
    app.addHook('onSend', (request, reply, body, done) => void setImmediate(done));
    app.setErrorHandler((error, request, reply) => (seen.push(error), reply.code(401).send()));
    await app.get('/', async () => '').ready();
    return app.routing;
  },
};

// Each returns a function from headers to the user on a route that swallows refusals, as with an optional login.
const optional = {
  async fastify(revokd, settings, decoratorName = 'user') {
    const app = await fastify().register(fastifyJwt, { secret: SECRET, decoratorName });
    const guard = forFastify.protect(revokd, settings);
    app.addHook('onRequest', async (request) => guard(request).catch(() => {}));
    app.get('/', async (request) => request[decoratorName]?.sub ?? 'nobody');
    return async (headers) => (await app.inject({ url: '/', headers })).body;
  },
  'fastify with another decorator': (revokd, settings) => optional.fastify(revokd, settings, 'account'),
  hono(revokd, settings) {
    const guard = forHono.protect(revokd, honoJwt, { secret: SECRET, alg: 'HS256', ...settings });
    const app = new Hono().get('/', async (c) => {
      await guard(c, async () => {}).catch(() => {});
      return c.text(c.get('jwtPayload')?.sub ?? 'nobody');
    });
    return async (headers) => (await app.request('/', { headers })).text();
  },
};

const event = (socket, ...names) => new Promise((resolve) => names.forEach((name) => socket.once(name, resolve)));

export async function testRefusals(t, revokd) {
  for (const [name, make] of Object.entries(frameworks)) {
    for (const settings of [{}, { verifyOnceMs: 300_000 }, { throwUnknown: true }]) {
      await t.test(`${name} in an outage, with ${JSON.stringify(settings)}`, async (t) => {
        let verdict = { verdict: 'active' };
        const seen = [];
        const url = await listen(t, createServer(await make({ check: async () => verdict }, settings, seen)));
        const headers = { authorization: `Bearer ${sign({ sub: 'ann' })}` };
        assert.equal((await fetch(url, { headers })).status, 200);
        assert.deepEqual(seen.splice(0), ['route']);

        verdict = { verdict: 'unknown', cause: 'unanswered', message: '10.0.0.1:7950 is silent' };
        const response = await fetch(url, { headers });
        assert.equal(response.headers.get('access-control-allow-origin'), '*');
        if (settings.throwUnknown) {
          assert.equal(response.status, 401);
          const error = ['UnknownError: the token cannot be judged now', 503];
          assert.deepEqual(seen.map(({ stack, status }) => [stack, status]), [error]);
          return;
        }
        assert.deepEqual([response.status, response.headers.get('retry-after')], [503, '1']);
        assert.equal((await response.json()).message, 'the token cannot be judged now');

        verdict = { verdict: 'revoked' };
        assert.equal((await fetch(url, { headers })).status, 401);
        assert.equal(seen.length, 1, 'only the 401 reaches the application');
      });
    }
  }

  for (const [name, make] of Object.entries(optional)) {
    for (const settings of [{}, { verifyOnceMs: 300_000 }]) {
      await t.test(`${name} leaves no user after a refusal, with ${JSON.stringify(settings)}`, async () => {
        let verdict;
        const user = await make({ check: async () => ({ verdict, cause: 'unanswered', message: '' }) }, settings);
        const headers = { authorization: `Bearer ${sign({ sub: 'ann' })}` };
        for (verdict of ['revoked', 'active', 'revoked', 'expired', 'unknown', 'active']) {
          assert.equal(await user(headers), verdict === 'active' ? 'ann' : 'nobody', verdict);
        }
      });
    }
  }

  await t.test('express-jwt without an HTTP response gets the error', async () => {
    const down = { check: async () => ({ verdict: 'unknown', cause: 'unanswered', message: '' }) };
    const guard = forExpress.protect(down, expressjwt, { secret: SECRET, algorithms: ['HS256'] });
    const request = { headers: { authorization: `Bearer ${sign({ sub: 'ann' })}` } };
    assert.equal((await new Promise((next) => guard(request, {}, next))).status, 503);
  });

  await t.test('an injected strategy needs its client', () => {
    const Checked = forPassport.protect(Strategy);
    assert.throws(() => new Checked({ secretOrKey: SECRET, jwtFromRequest() {} }, assert.fail), /option revokd/);
  });

  async function serveSockets(t, client, meddle = () => {}) {
    const server = createServer();
    const io = new Server(server, { connectionStateRecovery: { skipMiddlewares: true } });
    forSockets.protect(client, io, (token) => jwt.verify(token, SECRET, { ignoreExpiration: true }));
    io.use((socket, next) => (meddle(socket), next()));
    io.on('connection', (socket) => {
      meddle(socket);
      socket.on('data', (answer) => answer(socket.data)).emit('hello'); // a recovery needs an offset
    });
    const url = await listen(t, server);
    async function open(token) {
      const options = { transports: ['websocket'], forceNew: true, reconnection: false, timeout: 120_000 };
      const socket = connect(url, { ...options, auth: { token } });
      t.after(() => socket.close());
      assert.equal(await event(socket, 'hello', 'connect_error', 'disconnect').then(() => socket.connected), true);
      return socket;
    }
    async function drop(socket) {
      const { id } = socket;
      await Promise.all([event(socket, 'disconnect'), socket.io.engine.close()]);
      await until('the server to notice', () => !io.sockets.sockets.has(id));
    }
    return { io, open, drop };
  }

  await t.test('a recovery replays packets and runs handlers only for an active token', async (t) => {
    const { io, open, drop } = await serveSockets(t, revokd);
    for (const active of [true, false]) {
      const [token, seen] = [sign({ sub: 'away' }), []];
      const socket = await open(token);
      await drop(socket);
      if (!active) await revokd.revoke(token);
      io.once('connection', () => seen.push('handler')).emit('news');
      socket.io.on('packet', ({ data }) => data?.[0] === 'news' && seen.push('news'));
      await event(socket.connect(), 'hello', 'connect_error', 'disconnect');
      assert.deepEqual(seen, active ? ['handler', 'news'] : []);
    }
  });

  await t.test('a recovery also replays the packets that are sent during its check', async (t) => {
    const chatty = { check: async () => (io.emit('news'), { verdict: 'active' }), onRevoked: () => () => {} };
    const { io, open, drop } = await serveSockets(t, chatty);
    const [socket, news] = [await open(sign({ sub: 'away' })), t.mock.fn()];
    await drop(socket);
    await socket.on('news', news).connect().emitWithAck('data');
    assert.equal(news.mock.callCount(), 1);
  });

  await t.test('after the store of socket.io is replaced, an unchecked recovery is made again', async (t) => {
    const { io, open, drop } = await serveSockets(t, revokd);
    const socket = await open(sign({ sub: 'moved' }));
    await drop(socket);
    io.sockets.adapter = Object.create(io.sockets.adapter, {
      restoreSession: { value: Object.getPrototypeOf(io.sockets.adapter).restoreSession, writable: true },
    });
    assert.equal(await event(socket.connect(), 'disconnect'), 'transport close');
    await until('the server to notice', () => io.sockets.sockets.size === 0);
    await socket.connect().emitWithAck('data');
    assert.equal(socket.recovered, true);
  });

  for (const [how, meddle] of Object.entries({
    replaces: (socket) => (socket.data = { room: 1 }),
    fills: (socket) => Object.assign(socket.data, { revokd: sign({ sub: 'somebody else' }) }),
  })) {
    await t.test(`an application that ${how} socket.data changes nothing`, async (t) => {
      const { open, drop } = await serveSockets(t, revokd, meddle);
      const tokens = [0, 1].map(() => sign({ sub: 'meddler' }));
      const sockets = await Promise.all(tokens.map(open));
      await drop(sockets[1]);
      await sockets[1].connect().emitWithAck('data');
      assert.equal(sockets[1].recovered, true);
      for (const [i, socket] of sockets.entries()) {
        const [reason] = await Promise.all([event(socket, 'disconnect'), revokd.revoke(tokens[i])]);
        assert.equal(reason, 'io server disconnect');
      }
    });
  }

  // This node never says expired, as in an outage or within its leeway.
  const lenient = { check: async () => ({ verdict: 'active' }), onRevoked: () => () => {} };
  const inSeconds = (seconds) => Math.floor(Date.now() / 1000) + seconds;

  await t.test('a socket closes when its token expires, and not before', async (t) => {
    const { open } = await serveSockets(t, lenient);
    const lasting = await Promise.all([inSeconds(90 * 86_400), undefined].map((exp) => open(sign({ exp }))));
    const { socket, exp } = await until('a connection before exp', async () => {
      const exp = inSeconds(2);
      const socket = await open(sign({ exp })).catch(() => undefined);
      return socket?.connected && Date.now() < exp * 1000 && { socket, exp };
    });
    assert.equal(await event(socket, 'disconnect'), 'io server disconnect');
    assert.ok(Date.now() >= exp * 1000);
    for (const socket of lasting) assert.deepEqual(Object.keys(await socket.emitWithAck('data')), ['auth']);
  });

  await t.test('a stream of MCP is cut when its token expires', async (t) => {
    const app = express()
      .use((request, response, next) => ((request.auth = { token: sign({ exp: inSeconds(2) }) }), next()))
      .use(forMcp.protect(lenient), (request, response) => response.write('endless'));
    const url = await listen(t, createServer(app));
    await assert.rejects(async () => (await fetch(url)).text());
  });
}
