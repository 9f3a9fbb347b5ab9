// Every public way in which a framework verifies a token or ends a login, against a real node. ways.js lists the
// verifiers. Those of Auth.js are in oauth.test.js, and withAuth is in nextjs.test.js.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import cors from '@fastify/cors';
import fastifyJwt from '@fastify/jwt';
import { revocationHandler } from '@modelcontextprotocol/sdk/server/auth/handlers/revoke.js';
import { build } from 'esbuild';
import express from 'express';
import { expressjwt } from 'express-jwt';
import fastify from 'fastify';
import { Hono } from 'hono';
import { jwt as honoJwt } from 'hono/jwt';
import jwt from 'jsonwebtoken';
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
import { SECRET, singleNode, start, stop } from './cluster.js';
import { testDifferences } from './differences.js';
import { bearer, fromBody, inExpress, inFastify, inPassport, listen, login, ways } from './ways.js';

test('verifiers', async (t) => {
  const [node, log] = [await singleNode(), []];
  const revokd = new Revokd({ url: node.url, timeoutMs: 60_000, log: (line) => log.push(line) });
  t.after(() => Promise.all([revokd.close(), stop(node.child)]));
  const revoked = async (token = login()) => (await revokd.logout(token), token);

  await t.test('Fastify: jwt.verify throws and logs, unless the running request has accepted that token', async (t) => {
    const advice = /use await verify\(revokd, app.jwt, token\) of revokd\/fastify/;
    for (const choices of [{}, { options: {}, inBody: true }]) {
      const send = await inFastify(async ({ server, body }) => server.jwt.verify(body), choices)(revokd, t);
      for (const token of [login(), await revoked()]) assert.match(await (await send(token)).text(), advice);
    }
    assert.match(log.join(), advice);

    let later;
    const route = async ({ server, body }, { raw }) => {
      later = assert.rejects(once(raw, 'close').then(() => server.jwt.verify(body)), advice);
      return server.jwt.verify(body);
    };
    assert.equal((await (await inFastify(route, { options: {} })(revokd, t))(login())).status, 200);
    await later;
  });

  await t.test('Fastify: with a static key jwt.verify calls back at once, or throws', async (t) => {
    let server;
    const route = async (request) => {
      let claims = 'the handler has gone on';
      (server = request.server).jwt.verify(request.body, (_, result) => (claims = result));
      return claims;
    };
    assert.equal((await (await (await inFastify(route, { options: {} })(revokd, t))(login())).json()).sub, 'ann');
    assert.equal((await (await inFastify(route)(revokd, t))(await revoked())).status, 500);
    assert.throws(() => server.jwt.verify(login(), () => {}), /cannot wait/);
  });

  await t.test('Fastify: a request fails with 500 even if it catches the error of jwt.verify', async () => {
    const endings = [
      () => 'bye',
      (reply) => reply.code(204).send(),
      (reply) => reply.redirect('/'),
      () => Promise.reject(Object.assign(new Error('bad token'), { statusCode: 401 })),
    ];
    for (const handled of [false, true]) {
      const [app, errors] = [await fastify().register(fastifyJwt, { secret: SECRET }), []];
      app.addHook('onRequest', forFastify.protect(revokd, { required: false })).addHook('onSend', async () => {});
      if (handled) app.setErrorHandler(async (error, _, reply) => (errors.push(error.name), reply.code(401).send()));
      app.get('/:ending', async ({ params }, reply) => {
        for (let i = 0; i < 2; i++) assert.throws(() => app.jwt.verify(login()));
        return endings[params.ending](reply);
      });
      for (const i of endings.keys()) assert.equal((await app.inject(`/${i}`)).statusCode, 500);
      assert.deepEqual(errors, handled ? endings.map(() => 'TypeError') : []);
    }
  });

  await t.test('Fastify: verify takes a second key, leaves the request alone, and needs none', async (t) => {
    const key = 'the secret of invitations, which is long enough';
    const invitation = jwt.sign({ sub: 'boss', sid: 'an invitation to the team' }, key, { expiresIn: '1h' });
    const app = await fastify().register(fastifyJwt, { secret: SECRET });
    const inviter = async () => (await forFastify.verify(revokd, app.jwt, invitation, { key })).sub;
    app.addHook('onRequest', forFastify.protect(revokd));
    app.get('/', async (request) => [await inviter(), request.user.sub, !!(await revokd.logout(request))]);
    t.after(() => app.close());

    assert.equal(await inviter(), 'boss');
    assert.deepEqual((await app.inject({ url: '/', headers: bearer(login()) })).json(), ['boss', 'ann', true]);
    assert.equal(await inviter(), 'boss');
    await assert.rejects(forFastify.verify(revokd, app.jwt, invitation), /signature/);
    await assert.rejects(forFastify.verify(revokd, app.jwt, await revoked()), { status: 401 });
  });

  await t.test("Fastify: a plugin's namespace does not fail the routes of its parent", async () => {
    const app = await fastify().register(fastifyJwt, { secret: SECRET, namespace: 'user' });
    app.addHook('onRequest', forFastify.protect(revokd, { required: false }));
    app.get('/me', (request) => request.userJwtVerify()).register(async (child) => {
      await child.register(fastifyJwt, { secret: SECRET, namespace: 'admin' });
      child.get('/admin', (request) => request.adminJwtVerify());
    });
    for (const [token, want] of [[login(), 200], [await revoked(), 401]]) {
      for (const url of ['/me', '/admin']) {
        assert.equal((await app.inject({ url, headers: bearer(token) })).statusCode, want);
      }
    }
  });

  await t.test('Express: a middleware may run twice at once on one request', async () => {
    for (const [token, want] of [[login(), undefined], [await revoked(), 401]]) {
      const middleware = forExpress.protect(revokd, expressjwt, { secret: SECRET, algorithms: ['HS256'] });
      const request = { headers: bearer(token) };
      const run = () => new Promise((done) => middleware(request, {}, (error) => done(error?.status ?? error)));
      assert.deepEqual(await Promise.all([run(), run()]), [want, want]);
      assert.equal(request.auth?.sub, want ? undefined : 'ann');
    }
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

  await testDifferences(t, revokd);

  await t.test('a token whose revocation may have been evicted is rejected, and the log says why', async (t) => {
    const old = Math.floor(Date.now() / 1000) - 7200;
    for (const [name, way] of Object.entries(ways)) {
      const warnings = [];
      const client = { check: (token) => revokd.check(token), warn: (_, message) => warnings.push(message) };
      const send = await way(client, t, { times: { ignoreExpiration: true } });
      const { ok } = await send(login({ iat: old, exp: old + 60 })); // testDifferences shows where that passes
      assert.doesNotMatch(warnings.join(), /ignores exp/, name);
      assert.equal((await send(login({ iat: old, exp: old + 60, sid: undefined }))).ok, false, name);
      if (ok) assert.match(warnings.join(), /give tokens a sid.*token lifetime/, name);
    }
  });

  await t.test('socket.io: a socket that was accepted after exp ends with its session', async (t) => {
    const server = createServer();
    const io = new Server(server).on('connection', (socket) => socket.on('ping', (answer) => answer()));
    forSockets.protect(revokd, io, (token) => jwt.verify(token, SECRET, { ignoreExpiration: true }));
    const old = Math.floor(Date.now() / 1000) - 7200;
    const token = login({ iat: old, exp: old + 60 });
    const options = { transports: ['websocket'], forceNew: true, reconnection: false, auth: { token } };
    const socket = connect(await listen(t, server), options);
    t.after(() => socket.close());
    await socket.timeout(30_000).emitWithAck('ping');
    await revoked(); // meanwhile the node has called the token expired
    await socket.timeout(30_000).emitWithAck('ping');
    const [[reason]] = await Promise.all([once(socket, 'disconnect'), revoked(token)]);
    assert.equal(reason, 'io server disconnect');
  });

  await t.test('Fastify: a preflight reaches a later @fastify/cors, and no handler of the application', async () => {
    for (const [options, want] of [[{}, 204], [{ preflightContinue: true }, 200], [undefined, 401]]) {
      const app = await fastify().register(fastifyJwt, { secret: SECRET });
      app.addHook('onRequest', forFastify.protect(revokd, { except: ['/login'] }));
      if (options) await app.register(cors, options);
      else app.options('*', async () => 'private');
      app.post('/login', async () => '').post('/me', async () => 'private').all('/proxy/*', async () => 'private');

      const headers = { origin: 'https://app.example', 'access-control-request-method': 'POST' };
      const status = async (method, url) => (await app.inject({ method, url, headers })).statusCode;
      assert.deepEqual([await status('OPTIONS', '/login'), await status('OPTIONS', '/me')], [want, want]);
      assert.deepEqual([await status('OPTIONS', '/proxy/a'), await status('POST', '/me')], [401, 401]);
    }
  });

  await t.test('Fastify: a bundle checks renamed verifiers and nothing else, or fails if it lacks names', async (t) => {
    const checked = { before: [200, 200, 200, 200, 200], after: [401, 401, 401, 200, 200], calls: ['own', 'own'] };
    const refused = { before: Array(5).fill(500), after: Array(5).fill(500), calls: [] };
    const files = { entryPoints: ['test/bundled.js'], outfile: 'bundle.cjs' };
    for (const [minify, keepNames, want] of [[false, false, checked], [true, true, checked], [true, false, refused]]) {
      await build({ ...files, bundle: true, minify, keepNames, platform: 'node' });
      const child = start(process.execPath, ['bundle.cjs'], { env: { REVOKD_URL: node.url, SECRET } });
      t.after(() => stop(child));
      assert.deepEqual(JSON.parse(await child.line()), want);
    }
  });

  await t.test("Fastify: the application's wrapper of a renamed verifier is not taken for one", async () => {
    const app = await fastify().register(fastifyJwt, { secret: SECRET, namespace: 'a', jwtVerify: 'renamed' });
    app.decorateRequest('authenticate', function (options, done) {
      this.renamed(options, done);
    });
    app.addHook('onRequest', forFastify.protect(revokd, { required: false }));
    app.get('/', (request, reply) => request.authenticate({}, (error) => reply.send(error ?? 'in')));
    const status = async (token) => (await app.inject({ url: '/', headers: bearer(token) })).statusCode;
    assert.deepEqual([await status(login()), await status(await revoked())], [200, 401]);
  });

  await t.test("Fastify: a plugin with its own @fastify/jwt still checks its parent's verifier", async () => {
    const app = await fastify().register(fastifyJwt, { secret: SECRET, namespace: 'a', jwtVerify: 'parent' });
    app.addHook('onRequest', forFastify.protect(revokd, { required: false }));
    app.register(async (child) => {
      await child.register(fastifyJwt, { secret: 'another secret', decoratorName: 'account' });
      child.get('/', (request) => request.parent());
    });
    assert.equal((await app.inject({ url: '/', headers: bearer(await revoked()) })).statusCode, 401);
  });

  await t.test("Fastify: a plugin's own @fastify/jwt does not decide where its parent's token is", async () => {
    const app = await fastify().register(fastifyJwt, { secret: SECRET });
    app.addHook('onRequest', forFastify.protect(revokd, { required: false }));
    app.get('/', (request) => request.jwtVerify().catch(() => request.user ?? 'guest'));
    app.register(async (child) => {
      const verify = { extractToken: () => login() };
      await child.register(fastifyJwt, { secret: SECRET, decoratorName: 'account', verify });
      child.get('/child', (request) => request.jwtVerify());
    });
    assert.equal((await app.inject('/child')).statusCode, 200);
    assert.equal((await app.inject({ url: '/', headers: bearer(await revoked()) })).body, 'guest');
  });

  await t.test('Fastify: jwtVerify is checked where there is no jwtDecode, as in @fastify/jwt 6', async () => {
    const app = await fastify().register(fastifyJwt, { secret: SECRET });
    app.addHook('onRequest', async (request) => void delete Object.getPrototypeOf(request).jwtDecode);
    app.addHook('onRequest', forFastify.protect(revokd, { required: false }));
    app.get('/', (request) => (assert.equal(request.jwtDecode, undefined), request.jwtVerify()));
    assert.equal((await app.inject({ url: '/', headers: bearer(login()) })).statusCode, 200);
    assert.equal((await app.inject({ url: '/', headers: bearer(await revoked()) })).statusCode, 401);
  });

  await t.test('an adapter that covers nothing fails each request', async (t) => {
    const client = { check: assert.fail };
    const hooked = (app, options) => app.addHook('onRequest', forFastify.protect(client, options)).get('/', () => '');
    const older = await fastify().register(fastifyJwt, { secret: SECRET });
    delete older.jwt.lookupToken;
    for (const app of [hooked(fastify(), { required: false }), hooked(older, { required: false })]) {
      for (let i = 0; i < 2; i++) assert.match((await app.inject('/')).body, /finds no verifier/);
    }
    const namespaced = await fastify().register(fastifyJwt, { secret: SECRET, namespace: 'a' });
    assert.match((await hooked(namespaced, {}).inject('/')).body, /required: false/);

    const other = () => (request, _, next) => ((request.auth = { sub: 'ann' }), next());
    const response = await (await inExpress(() => forExpress.protect(client, other, {}))(client, t))(login());
    assert.match(await response.text(), /does not call isRevoked/);

    const ignoring = (options) => honoJwt({ ...options, headerName: undefined });
    const guard = forHono.protect(client, ignoring, { secret: SECRET, alg: 'HS256', headerName: 'x-token' });
    const app = new Hono().use(guard).onError(({ message }, c) => c.text(message, 500));
    const headers = { ...bearer(await revoked()), 'x-token': `Bearer ${login()}` };
    assert.match(await (await app.request('/', { headers })).text(), /ignores headerName/);
  });

  await t.test('Fastify: routes outside the plugin that has @fastify/jwt go on', async () => {
    const app = fastify().addHook('onRequest', forFastify.protect(revokd, { required: false }));
    app.get('/public', async () => '').register(async (child) => {
      await child.register(fastifyJwt, { secret: SECRET });
      child.get('/private', (request) => request.jwtVerify());
    });
    const headers = bearer(await revoked());
    const status = async (url) => (await app.inject({ url, headers })).statusCode;
    assert.deepEqual([await status('/public'), await status('/none'), await status('/private')], [200, 404, 401]);
  });

  await t.test('a replacement for something that is missing fails at the start', () => {
    for (const make of [
      () => forAuth.protectGetToken(revokd, undefined),
      () => forAuth.protectGetServerSession(revokd, undefined),
      () => forAuth.protectWithAuth(revokd, undefined),
      () => forExpress.protect(revokd, undefined, {}),
      () => forHono.protect(revokd, undefined, {}),
      () => forHono.protectVerify(revokd, undefined),
      () => forPassport.protect(revokd, undefined),
      () => new (forPassport.protect(revokd, class {}))({}, () => {}),
      () => forPassport.protectJwtService(revokd, {}),
      () => forSockets.protect(revokd, new Server(), undefined),
    ]) {
      assert.throws(make, TypeError, String(make));
    }
  });

  await t.test('Fastify: decoding, opt-outs and own checks work as without the adapter', async (t) => {
    const old = Math.floor(Date.now() / 1000) - 7200;
    for (const [route, token] of [
      [(r) => r.jwtDecode(), await revoked()],
      [async (r) => r.server.jwt.decode(r.body), await revoked()],
      [(r) => r.jwtVerify({ ignoreExpiration: true }), login({ iat: old, exp: old + 60 })],
      [(r) => r.jwtVerify().then(assert.fail, () => (assert.equal(r.user, null), 'guest')), await revoked()],
    ]) {
      assert.equal((await (await inFastify(route)(revokd, t))(token)).status, 200, String(route));
    }
  });

  await t.test('Fastify: an outage behind verify gives 503, and stops the handler', async (t) => {
    // A wrong credential makes an outage old at once.
    const url = await listen(t, createServer((_, response) => response.writeHead(401).end()));
    const denied = new Revokd({ url, timeoutMs: 60_000, log: () => {} });
    t.after(() => denied.close());
    let runs = 0;
    const send = await inFastify(async ({ server, body }, reply) => {
      try {
        await forFastify.verify(denied, server.jwt, body);
        runs++;
      } catch {
        reply.code(401);
      }
      return '';
    })(denied, t);
    assert.deepEqual([(await send(login())).status, (await send(login())).status, runs], [503, 503, 0]);
  });

  await t.test('Fastify: a logout behind two verifiers ends both tokens', async (t) => {
    let first;
    const route = (r) => ((first = r.server.jwt.lookupToken(r)), r.jwtVerify(fromBody).then(() => revokd.logout(r)));
    const token = login();
    assert.equal((await (await inFastify(route, { options: {}, inBody: true })(revokd, t))(token)).status, 200);
    for (const one of [first, token]) await assert.rejects(revokd.allow(one), { name: 'RevokedError' });
  });

  await t.test('Fastify: a route that verifies and rotates keeps the grace period and detects reuse', async (t) => {
    for (const verify of [(r) => r.jwtVerify(), (r) => forFastify.verify(revokd, r.server.jwt, r.body)]) {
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
