import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sign, singleNode, stop } from '../cluster.js';
import { recipe, serve } from './pages.js';

const cookies = "await app.register(import('@fastify/cookie'));";
const options = "{ secret: process.env.SECRET, cookie: { cookieName: 'access' } }";
const adapter = recipe('node.md', 'fastify', 'code').replace('{ secret: SECRET }', options);
const hook = recipe('../../libraries/node/README.md', 'fastify.js');
const plain = `await app.register(import('@fastify/jwt'), ${options}); ${hook}`;

const program = (hooks) => `
  import fastify from 'fastify';
  import { Revokd, verified } from 'revokd';
  const revokd = new Revokd();
  const app = fastify();
  ${hooks}
  app.post('/me', async (request) => request.user);
  app.post('/logout', (request) => revokd.logout(verified(app.jwt.lookupToken(request))));
  await app.listen({ port: process.env.PORT, host: '127.0.0.1' });`;

for (const [name, hook] of Object.entries({ "the adapter's hook": adapter, 'the plain hook': plain })) {
  test(`${name} checks headers and cookies after @fastify/cookie`, async (t) => {
    const node = await singleNode(['--no-issuer']);
    t.after(() => stop(node.child));
    const app = await serve(t, program(cookies + hook), { REVOKD_URL: node.url });
    const byCookie = (path, token) => app.status(path, undefined, { headers: { cookie: `access=${token}` } });

    assert.equal(await app.status('/me'), 401);
    for (const status of [app.status, byCookie]) {
      const token = sign({ sub: 'ann' });
      assert.equal(await status('/me', token), 200);
      assert.equal(await status('/me', sign({ sub: 'ann' }, 'forged')), 401);
      assert.equal(await status('/logout', token), 200);
      assert.equal(await status('/me', token), 401);
    }

    await stop(node.child);
    for (const status of [app.status, byCookie]) assert.equal(await status('/me', sign({ sub: 'bob' })), 503);
  });
}
