// The filter behind an adapter, against a real node.
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { test } from 'node:test';
import express from 'express';
import { expressjwt } from 'express-jwt';
import { Revokd } from 'revokd';
import { protect } from 'revokd/express';
import { SECRET, sign, singleNode, stop, until } from './cluster.js';
import { bearer, listen } from './ways.js';

test('Express accepts a new token without a call, and rejects a revoked one', async (t) => {
  const { url, child } = await singleNode();
  // On a slow machine the lease may have gaps.
  const revokd = new Revokd({ url, filter: true, timeoutMs: 60_000, maxLagMs: 60_000 });
  const other = new Revokd({ url, timeoutMs: 60_000, log() {} });
  t.after(() => Promise.all([revokd.close(), other.close(), stop(child)]));
  const app = express()
    .use(protect(revokd, expressjwt, { secret: SECRET, algorithms: ['HS256'] }))
    .use((_, response) => response.end())
    .set('env', 'test');
  const address = await listen(t, createServer(app));
  const statusOf = async (token) => (await fetch(address, { headers: bearer(token) })).status;
  const isCleared = async (token) => {
    const { cleared } = revokd.status().filter;
    assert.equal(await statusOf(token), 200);
    return revokd.status().filter.cleared > cleared;
  };

  const [loaded, added] = [sign({ sub: 'ann' }), sign({ sub: 'ann' })];
  await other.revoke(loaded);
  await until('the filter', () => isCleared(sign({ sub: 'ann' })));
  await revokd.revoke(added);
  assert.equal(await isCleared(sign({ sub: 'bob' })), true);
  assert.deepEqual([await statusOf(loaded), await statusOf(added)], [401, 401]);
});
