import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { test } from 'node:test';
import jwt from 'jsonwebtoken';
import { Revokd, verified } from 'revokd';
import { setUpCluster, sign, singleNode, stop, until } from '../cluster.js';
import { startWorker } from '../workerd.js';
import { listening, recipe, serve } from './pages.js';
import { providers } from './providers.js';

// This is the server of the framework's command, which cannot be told to listen only on loopback.
const program = `${recipe('serverless.md', 'function.js')}
  import { getTestServer } from '@google-cloud/functions-framework/testing';
  getTestServer('api').listen(process.env.PORT);`;

const clientOf = (url) => new Revokd({ url, timeoutMs: 60_000, log() {} });

async function listen(t, handler) {
  const server = createServer(handler).listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `http://127.0.0.1:${server.address().port}`;
}

test('a function rejects a token that was revoked while it was frozen, and answers 503 in an outage', async (t) => {
  const cluster = await setUpCluster();
  const nodes = [0, 1, 2].map(cluster.start);
  t.after(() => Promise.all(nodes.map(stop)));
  const REVOKD_URL = readFileSync(cluster.urlFile, 'utf8');
  const other = clientOf(REVOKD_URL);
  await until('the cluster', () => other.revoke(sign({ sub: 'first' }), { ack: 'all' }).catch(() => undefined));
  const app = await serve(t, program, { REVOKD_URL });

  const token = sign({ sub: 'ann' });
  assert.equal(await app.status('/me'), 401);
  assert.equal(await app.status('/logout', sign({ sub: 'ann' }, 'forged')), 401);
  assert.equal(await app.status('/me', token), 200);

  app.child.kill('SIGSTOP');
  await other.revoke(token, { ack: 'all' });
  app.child.kill('SIGCONT');
  assert.equal(await app.status('/me', token), 401);

  await Promise.all(nodes.map(stop));
  assert.equal(await app.status('/me', sign({ sub: 'bob' })), 503);
});

/** Returns the page's issuers file, with the keys on loopback. */
async function issuersFile(t) {
  const { issuers } = JSON.parse(recipe('serverless.md', 'issuers.json'));
  for (const entry of issuers) {
    const provider = Object.values(providers).find(({ keysUrl }) => keysUrl === entry.jwks_url);
    assert.ok(provider, `no provider has its keys at ${entry.jwks_url}`);
    entry.jwks_url = await listen(t, (_, response) => response.end(JSON.stringify(provider.keys)));
  }
  return JSON.stringify({ issuers });
}

for (const [name, provider] of Object.entries(providers)) {
  for (const flag of ['--no-issuer', '--issuers=issuers.json']) {
    test(`a logout revokes what the page says for tokens like ${name}'s, with ${flag}`, async (t) => {
      const node = await singleNode([flag], { 'issuers.json': await issuersFile(t) });
      t.after(() => stop(node.child));
      const app = await serve(t, program, { REVOKD_URL: node.url, SECRET: provider.publicKey });

      const [ann, bob, laptop, phone, tablet] = Array.from({ length: 5 }, () => randomUUID());
      const issue = (user, session, age) => provider.sign(user, session, Math.floor(Date.now() / 1000) - age);
      const tokens = [issue(ann, laptop, 10), issue(ann, laptop, 30), issue(ann, phone, 50), issue(bob, tablet, 10)];
      const statuses = () => Promise.all(tokens.map((token) => app.status('/me', token)));
      assert.deepEqual(await statuses(), [200, 200, 200, 200]);

      assert.equal(await app.status('/logout', tokens[0]), 200);
      assert.deepEqual(await statuses(), [401, name === 'Firebase' ? 200 : 401, 200, 200]);

      // A plain token makes the node use the keys and audiences of the file.
      await clientOf(node.url).logoutEverywhere(flag === '--no-issuer' ? verified(tokens[2]) : tokens[2]);
      assert.deepEqual(await statuses(), [401, 401, 401, 200]);
      assert.equal(await app.status('/me', issue(ann, phone, 0)), 200, 'a token that the provider renews afterwards');

      const options = flag === '--no-issuer' ? {} : { issuer: jwt.decode(tokens[3]).iss };
      await clientOf(node.url).logoutUser(bob, options);
      await until('the logout by id', async () => (await app.status('/me', tokens[3])) === 401);
    });
  }
}

test('in workerd, a logout in waitUntil outlives its request', async (t) => {
  const node = await singleNode(['--no-issuer']);
  t.after(() => stop(node.child));

  // A disconnect does not cancel this request in a local workerd, so the worker ends it during the call.
  const slowNetwork = await listen(t, (_, response) => setTimeout(() => response.end(), 500));
  writeFileSync(
    'test/recipes/run-worker.js',
    `import { Revokd, verified } from 'revokd';
    const slowly = (...call) => fetch('${slowNetwork}').then(() => fetch(...call));
    const revokd = new Revokd({ url: '${node.url}', timeoutMs: 60_000, fetch: slowly });
    export default {
      async fetch(request, env, ctx) {
        const token = request.headers.get('authorization')?.slice('Bearer '.length);
        if (token) (async () => { ${recipe('serverless.md', 'worker.js')} })();
        return new Response();
      },
    };`,
  );
  const { runtime, port } = await startWorker('test/recipes/run-worker.js');
  const app = await listening(t, runtime, port);

  const token = sign({ sub: 'ann' });
  assert.equal(await app.status('/logout', token), 200);
  const other = clientOf(node.url);
  await until('the revocation', async () => (await other.check(token)).verdict === 'revoked');
});
