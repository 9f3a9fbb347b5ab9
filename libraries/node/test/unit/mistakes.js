// What a developer is told about a wrong setup. No test here opens a connection.
import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { Revokd } from 'revokd';
import { Revokd as Edge } from 'revokd/edge';
import { sign } from '../cluster.js';

const { usage } = await import(new URL('usage.js', import.meta.resolve('revokd')));
const [url, token] = ['http://node.test', sign({ sub: 'ann' })];

test('a process that logs tokens out and has never checked one warns once', async () => {
  const sync = { run: 'r', position: 1, changed: [], fresh_ms: 600_000, answers: [{ verdict: 'active' }] };
  const fetch = async () => Response.json({ ...sync, outcome: 'OUTCOME_REVOKED' });
  for (const [before, warnings] of [
    [() => {}, 1],
    [(other) => other.logoutUser('ann'), 1],
    [(other) => other.rotate(token).catch(() => {}), 1],
    [(other) => other.allow(token), 0],
    [(other) => other.check(token), 0],
    [(other) => other.checkClaims({}), 0],
    [(other) => other.checkNow(token), 0],
    [(other) => other.onRevoked(token, () => {})(), 0],
  ]) {
    usage.checks = false;
    await before(new Edge({ url, fetch, log() {} }));
    const log = [];
    const revokd = new Edge({ url, fetch, log: (line) => log.push(line) });
    await revokd.logout(token);
    await revokd.revoke(token);
    assert.equal(log.filter((line) => /never checked one/.test(line)).length, warnings, String(before));
  }
});

test('the errors name a forgotten REVOKD_URL', async (t) => {
  t.mock.method(Socket.prototype, 'connect', function () {
    return this.destroy(new Error('refused'));
  });
  for (const Variant of [Revokd, Edge]) {
    const revokd = new Variant({ timeoutMs: 100, log() {} });
    revokd.real.outage.waits = false;
    assert.equal((await revokd.check(token)).permanent, true);
    for (const call of ['allow', 'rotate', 'logout']) await assert.rejects(revokd[call](token), /REVOKD_URL is not/);
    await assert.rejects(revokd.ready(0), /REVOKD_URL is not/);
    await revokd.close();
  }
});

test('nobody waits for a wrong credential or certificate', async () => {
  for (const answer of [
    async () => new Response('no', { status: 401 }),
    () => Promise.reject(new TypeError('fetch failed', { cause: { code: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE' } })),
  ]) {
    let calls = 0;
    const revokd = new Edge({ url, fetch: () => (calls++, answer()), log() {} });
    for (const call of ['check', 'checkNow']) assert.equal((await revokd[call](token)).permanent, true);
    assert.equal(calls, 2);
  }
});

test('close ends a check that waits for a node', async () => {
  let calls = 0;
  const fetch = () => (++calls === 2 && revokd.close(), Promise.reject(new Error('refused')));
  const revokd = new Edge({ url, fetch, timeoutMs: 600_000, log() {} });
  assert.deepEqual([(await revokd.check(token)).verdict, calls], ['unknown', 2]);
});
