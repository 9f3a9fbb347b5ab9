// The options of the adapters, in the real frameworks and against a real node.
import assert from 'node:assert/strict';
import { createHmac, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Auth } from '@auth/core';
import { encode } from '@auth/core/jwt';
import fastifyJwt from '@fastify/jwt';
import { AuthGuard, PassportStrategy } from '@nestjs/passport';
import express from 'express';
import { expressjwt } from 'express-jwt';
import fastify from 'fastify';
import { Hono } from 'hono';
import { jwt } from 'hono/jwt';
import { Passport } from 'passport';
import { ExtractJwt, Strategy } from 'passport-jwt';
import * as forAuth from 'revokd/authjs';
import * as forExpress from 'revokd/express';
import * as forFastify from 'revokd/fastify';
import * as forHono from 'revokd/hono';
import * as forPassport from 'revokd/passport';
import { SECRET, sign, until } from './cluster.js';

/** A handler that changes the claims must not change those of the next request. */
const visit = (claims) => ({ user: claims.sub, visits: (claims.visits = (claims.visits ?? 0) + 1) });

async function serve(t, app, claimsOf) {
  const server = app.use((request, response) => response.json(visit(claimsOf(request)))).listen(0, '127.0.0.1');
  server.keepAliveTimeout = 0;
  await once(server, 'listening');
  t.after(() => server.close().closeAllConnections());
  return (headers) => fetch(`http://127.0.0.1:${server.address().port}`, { headers });
}

const passportOptions = (cookie, count) => ({
  secretOrKeyProvider: (request, token, done) => (count(), done(null, SECRET)),
  jwtFromRequest: cookie
    ? ({ headers }) => headers.cookie?.slice('t='.length)
    : ExtractJwt.fromAuthHeaderAsBearerToken(),
});

// Each returns a function from headers to a Response. `count` is called when a signature is verified.
const frameworks = {
  async express(t, revokd, { verifyOnceMs, cookie }, count) {
    const getToken = cookie && (async (request) => request.headers.cookie?.slice('t='.length));
    const params = { secret: () => (count(), SECRET), algorithms: ['HS256'], verifyOnceMs, getToken };
    const app = express().set('env', 'test');
    app.use(forExpress.protect(revokd, expressjwt, params).unless({ path: ['/open'] }));
    return serve(t, app, (request) => request.auth);
  },
  async passport(t, revokd, { verifyOnceMs, cookie }, count) {
    const Checked = forPassport.protect(revokd, Strategy, { verifyOnceMs });
    const strategy = new Checked(passportOptions(cookie, count), (claims, done) => done(null, claims));
    const app = express().use(new Passport().use(strategy).authenticate('jwt', { session: false }));
    return serve(t, app, (request) => request.user);
  },
  async nest(t, revokd, { verifyOnceMs, cookie }, count) {
    const name = randomUUID();
    class JwtStrategy extends PassportStrategy(forPassport.protect(revokd, Strategy, { verifyOnceMs }), name) {
      validate = (claims) => claims;
    }
    new JwtStrategy(passportOptions(cookie, count));
    const guard = new (AuthGuard(name))();
    const app = express().set('env', 'test');
    app.use((request, response, next) => {
      const context = { switchToHttp: () => ({ getRequest: () => request, getResponse: () => response }) };
      guard.canActivate(context).then(() => next(), next);
    });
    return serve(t, app, (request) => request.user);
  },
  async fastify(t, revokd, { verifyOnceMs, cookie }, count) {
    const verify = cookie ? { extractToken: (request) => request.headers.cookie?.slice('t='.length) } : {};
    const app = await fastify().register(fastifyJwt, { secret: SECRET, verify, trusted: () => (count(), true) });
    app.addHook('onRequest', forFastify.protect(revokd, { verifyOnceMs })).get('/', async ({ user }) => visit(user));
    return (headers) => app.inject({ url: '/', headers }).then((r) => new Response(r.body, { status: r.statusCode }));
  },
  async hono(t, revokd, { verifyOnceMs, cookie }, count) {
    const counted = (options) => (c, next) => (count(), jwt(options)(c, next));
    const options = { secret: SECRET, alg: 'HS256', verifyOnceMs, cookie: cookie && 't' };
    const app = new Hono().use(forHono.protect(revokd, counted, options));
    app.get('/', (c) => c.json(visit(c.get('jwtPayload'))));
    return (headers) => app.request('/', { headers });
  },
};

export async function testAdapters(t, revokd) {
  // A user whose id JavaScript rounds.
  const parts = sign({ sub: undefined, user_id: 1 }).split('.');
  const payload = Buffer.from(parts[1], 'base64url').toString().replace('"user_id":1', '"user_id":9007199254740993');
  const signed = `${parts[0]}.${Buffer.from(payload).toString('base64url')}`;
  const large = `${signed}.${createHmac('sha256', SECRET).update(signed).digest('base64url')}`;
  await revokd.blockUser(9007199254740993n);

  for (const [name, make] of Object.entries(frameworks)) {
    for (const options of [{ cookie: true }, { verifyOnceMs: 300_000 }, { cookie: true, verifyOnceMs: 300_000 }]) {
      await t.test(`${name} with ${Object.keys(options)}`, async (t) => {
        let verified = 0;
        const send = await make(t, revokd, options, () => verified++);
        const get = (token) => send(options.cookie ? { cookie: `t=${token}` } : { authorization: `Bearer ${token}` });
        const token = sign({ sub: name });
        for (let i = 0; i < 3; i++) assert.deepEqual(await (await get(token)).json(), { user: name, visits: 1 });
        assert.equal(verified, options.verifyOnceMs ? 1 : 3);
        assert.equal((await get(token.replace(/\.[^.]{8}(?=[^.]*$)/, '.AAAAAAAA'))).status, 401);
        assert.equal((await get(large)).status, 401);
        await revokd.revoke(token);
        assert.equal((await get(token)).status, 401);
      });
    }
  }

  await t.test('a verified token is not remembered beyond its exp', async (t) => {
    const sends = await Promise.all(
      Object.values(frameworks).map((make) => make(t, revokd, { verifyOnceMs: 3e5 }, Date)),
    );
    const statuses = (token) =>
      Promise.all(sends.map(async (send) => (await send({ authorization: `Bearer ${token}` })).status));
    const { token, exp } = await until('a request before exp', async () => {
      const exp = Math.floor(Date.now() / 1000) + 2;
      const token = sign({ sub: 'brief', exp });
      return (await statuses(token)).every((status) => status === 200) && { token, exp };
    });
    await until('exp', () => Date.now() > (exp + 1) * 1000);
    assert.deepEqual(await statuses(token), [401, 401, 401, 401, 401]);
  });

  await t.test('Auth.js with older cookies, old logins and callbacks of its own', async () => {
    const callbacks = { jwt: ({ token }) => ({ name: token.name }) }; // drops all that the adapter needs
    const config = forAuth.protect(revokd, {
      providers: [],
      secret: SECRET,
      trustHost: true,
      basePath: '/a',
      callbacks,
    });
    const salt = 'authjs.session-token';
    const read = async (cookie) => {
      const response = await Auth(new Request('http://localhost/a/session', { headers: { cookie } }), config);
      const next = response.headers.getSetCookie().find((line) => line.startsWith(salt));
      return { name: (await response.json())?.user.name, cookie: next.split(';')[0] };
    };
    const cookieOf = async (token) => `${salt}=${await encode({ token, salt, secret: SECRET })}`;
    const renewed = await read((await read(await cookieOf({ sub: 'old', name: 'Old' }))).cookie);
    assert.equal(renewed.name, 'Old');
    await revokd.revokeUser('old');
    assert.equal((await read(renewed.cookie)).name, undefined);
    const ended = await cookieOf({ sub: 'ended', name: 'Ended', sid: 's', login_at: 1, login_end: 2 });
    assert.equal((await read(ended)).name, undefined);
    assert.throws(() => forAuth.protect(revokd, { adapter: {} }), /database/);
  });
}
