import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { createClient } from 'graphql-ws';
import { Revokd, verified } from 'revokd';
import WebSocket from 'ws';
import { sign, singleNode, stop, until } from '../cluster.js';
import { testSigterm } from '../sigterm.js';
import { recipe, serve } from './pages.js';

test('Apollo Server and graphql-ws', async (t) => {
  const node = await singleNode(['--no-issuer']);
  t.after(() => stop(node.child));
  const other = new Revokd({ url: node.url, timeoutMs: 60_000 });
  writeFileSync('test/recipes/logout.js', recipe('graphql.md', 'logout.js'));
  const app = await serve(t, recipe('graphql.md', 'graphql.js'), { REVOKD_URL: node.url });

  /** Returns the status, and the data or the code of the error. */
  async function ask(token, query = '{ me }') {
    const headers = { 'content-type': 'application/json' };
    const response = await app.post('/graphql', token, { headers, body: JSON.stringify({ query }) });
    const { data, errors } = await response.json();
    return [response.status, errors?.[0].extensions.code ?? data];
  }

  /** Connects with each token in turn, for as long as the client reconnects by itself. */
  function subscribe(...tokens) {
    const seen = { closes: [] };
    const client = createClient({
      url: `${app.url.replace('http', 'ws')}/graphql`,
      webSocketImpl: WebSocket,
      connectionParams: () => ({ token: tokens.shift() }),
      retryAttempts: tokens.length - 1,
      retryWait() {},
      on: { connected: (socket) => (seen.socket = socket), closed: ({ code }) => seen.closes.push(code) },
    });
    const sink = { next: ({ data }) => (seen.user = data.me), error: () => (seen.ended = true), complete() {} };
    t.after(client.subscribe({ query: 'subscription { me }' }, sink));
    return seen;
  }

  async function receives(seen, user) {
    seen.user = undefined;
    await until(`an event for ${user}`, () => seen.user === user);
  }

  async function closes(seen) {
    await until('the end of the subscription', () => seen.ended);
    return seen.closes;
  }

  await t.test('a revoked, forged or missing token gets 401, and no subscription', async () => {
    const token = sign({ sub: 'ann' });
    assert.deepEqual(await ask(token), [200, { me: 'ann' }]);
    await ask(token, 'mutation { logout }');
    for (const bad of [token, sign({ sub: 'ann' }, 'forged'), undefined]) {
      assert.deepEqual(await ask(bad), [401, 'UNAUTHENTICATED']);
      const seen = subscribe(bad);
      assert.deepEqual([await closes(seen), seen.user], [[4403], undefined]);
    }
  });

  await t.test('a logout in another process ends only the subscriptions of its token', async () => {
    const token = sign({ sub: 'bob' });
    const longLived = sign({ sub: 'bob', exp: Math.floor(Date.now() / 1000) + 30 * 86400 });
    const [ended, renewed, kept] = [subscribe(token), subscribe(token, sign({ sub: 'next' })), subscribe(longLived)];
    for (const seen of [ended, renewed, kept]) await receives(seen, 'bob');

    await other.logout(verified(token));
    assert.deepEqual(await closes(ended), [4403]);
    await receives(renewed, 'next');
    await receives(kept, 'bob');
  });

  await t.test('a subscription ends when its token expires', async () => {
    assert.deepEqual(await closes(subscribe(sign({ sub: 'carol', exp: Math.floor(Date.now() / 1000) + 3 }))), [4403]);
  });

  await t.test('a client that has not read the close frame can run no mutation', async () => {
    const token = sign({ sub: 'dave' });
    const seen = subscribe(token);
    await receives(seen, 'dave');
    seen.socket.pause();
    await ask(token, 'mutation { logout }');

    seen.socket.send(JSON.stringify({ id: 'late', type: 'subscribe', payload: { query: 'mutation { order }' } }));
    seen.socket.resume();
    await closes(seen);
    assert.deepEqual(await ask(sign({ sub: 'dave' }), '{ orders }'), [200, { orders: 0 }]);
  });

  await t.test('in an outage a new token gets 503 or 1013, and an open subscription continues', async () => {
    const cached = sign({ sub: 'erin' });
    const open = subscribe(cached);
    await receives(open, 'erin');
    await stop(node.child);
    assert.equal((await ask(cached, 'mutation { logout }'))[0], 503);

    const token = sign({ sub: 'frank' });
    assert.deepEqual(await ask(token), [503, 'UNAVAILABLE']);
    assert.deepEqual(await closes(subscribe(token, token)), [1013, 1013]);
    await receives(open, 'erin');
  });
});

test('at SIGTERM, the server closes its WebSockets, finishes its requests, releases its lease and ends', async (t) => {
  writeFileSync('test/recipes/logout.js', recipe('graphql.md', 'logout.js'));
  const request = (url) => {
    const authorization = `Bearer ${sign({ sub: 'ann' })}`;
    const headers = { authorization, 'content-type': 'application/json', connection: 'close' };
    return fetch(`${url}/graphql`, { method: 'POST', headers, body: '{"query":"{ me }"}' });
  };
  const subscribe = (url) =>
    new Promise((next, error) => {
      const options = { webSocketImpl: WebSocket, connectionParams: { token: sign({ sub: 'bob' }) }, retryAttempts: 0 };
      const client = createClient({ url: `${url.replace('http', 'ws')}/graphql`, ...options });
      t.after(client.subscribe({ query: 'subscription { me }' }, { next, error, complete() {} }));
    });
  await testSigterm(t, 'test/recipes/run-sigterm.js', recipe('graphql.md', 'graphql.js'), request, subscribe);
});
