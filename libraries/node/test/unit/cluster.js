// What the conformance suite cannot arrange for a single node: names, and the log.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Revokd } from 'revokd/edge';
import { withoutWaiting } from '../cluster.js';

test('a single node counts if the name of its peer does not exist, but not if the resolver fails', async () => {
  for (const [code, want] of [
    ['ENOTFOUND', 'active'],
    ['EAI_AGAIN', 'unknown'],
  ]) {
    const fetch = async (url, { headers }) => {
      if (url.includes('peer.test')) throw new TypeError('fetch failed', { cause: { code } });
      if (headers['Revokd-Cluster']) return new Response('alone\n', { status: 421 });
      const answers = [{ verdict: 'active', keep_ms: 0, slots: [] }];
      return Response.json({ run: 'r', position: 1, changed: [], fresh_ms: 600_000, holds: true, answers });
    };
    const log = [];
    const url = 'http://single.test,peer.test';
    const revokd = new Revokd({ url, fetch, timeoutMs: 600_000, log: (line) => log.push(line) });
    assert.equal((await withoutWaiting(revokd).check('a.b.c')).verdict, want);
    assert.equal(log[0], 'revokd: single.test:7950: status 421: alone');
  }
});
