import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { beforeEach, test } from 'node:test';
import { Revokd, Rows, verified } from 'revokd';
import { protectJwtService } from 'revokd/passport';
import { fakeRevokd } from 'revokd/testing';
import { sign } from '../cluster.js';

const { MemoryNode } = await import(new URL('testing/node.js', import.meta.resolve('revokd')));
const options = { url: 'http://127.0.0.1:1', timeoutMs: 600_000, log() {} };
const revokd = new Revokd(options);
const double = fakeRevokd(beforeEach);

const vectors = JSON.parse(readFileSync(join(process.env.REVOKD_GUIDE, '../../../libraries/conformance/double.json')));
assert.ok(vectors.length > 0);
for (const { name, user_claim: userClaim, no_issuer: noIssuer, steps } of vectors) {
  test(`vectors: ${name}`, () => {
    const node = new MemoryNode({ userClaim, noIssuer });
    for (const { line, now_ms: now, method, request, if_keyless: ifKeyless, want } of steps) {
      const { status, body } = node.answer(method, request, now, ifKeyless);
      const { outcome, verdict, usableAfter, next, code, answers, details } = body;
      const verdicts = answers?.map((answer) => answer.verdict);
      const { kind, valueKind } = details?.[0].debug ?? {};
      const got = { status, outcome, verdict, usableAfter, next, code, verdicts, kind, valueKind };
      assert.deepEqual(JSON.parse(JSON.stringify(got)), want, line);
    }
  });
}

test('a CommonJS client shares the double, and a login works after a logout everywhere', async () => {
  const other = new (createRequire(import.meta.url)('revokd').Revokd)(options);
  const token = sign({ sub: 'ann' });
  let called = 0;
  other.onRevoked(token, () => called++);
  await other.allow(token);
  await revokd.logoutEverywhere(token);
  await assert.rejects(other.allow(token), { status: 401 });
  assert.equal(called, 1);
  await other.allow(sign({ sub: 'ann' }));
});

test('with noIssuer a token must be marked as verified, also after a reset', async () => {
  fakeRevokd(() => {}, { noIssuer: true }).reset();
  const token = sign({ sub: 'ann' });
  await assert.rejects(revokd.logout(token), { status: 400, kind: 'unknown_issuer', message: /there is no key/ });
  await revokd.allow(token);

  await revokd.logout(verified(token));
  await assert.rejects(revokd.allow(token), { status: 401 });
});

test('an outage fails every call, and ends at once', async () => {
  const token = sign({ sub: 'ann' });
  await revokd.allow(token);
  double.outage();
  for (const method of ['allow', 'allowNow', 'rotate', 'logout']) {
    await assert.rejects(revokd[method](token), { status: 503, kind: 'unanswered' });
  }
  await assert.rejects(revokd.ready(), { status: 503 });
  double.outage(false);
  await revokd.allow(token);
});

test('a block by the wrong kind of id is stored and fails, as does an unblock that lifts nothing', async () => {
  await revokd.allow(sign({ sub: 'ann@example.com' }));
  await assert.rejects(revokd.blockUser('42'), { kind: 'void' });
  await revokd.unblockUser('42');
  await assert.rejects(revokd.unblockUser('42'), { kind: 'void' });
});

test('what is not imitated is an error, and neither unknown nor retried', async () => {
  for (const token of [sign({ sub: 'ann', act: { sub: 'bot' } }), sign({ sub: { id: 1 } }), sign({ sub: ['a'] })]) {
    for (const method of ['check', 'checkNow', 'rotate', 'logout']) {
      await assert.rejects(revokd[method](token), { name: 'NotImitatedError' });
    }
  }
  await assert.rejects(revokd.write('Revoke', { who: { user: 'ann' }, below: {} }), /member below/);
  await assert.rejects(revokd.revokeUser(' ann'), { name: 'NotImitatedError' });
});

test('rows are read again after a revocation and after a reset, which also reopens a client', async () => {
  let reads = 0;
  const rows = new Rows(revokd, () => ({ row: ++reads, claims: { api_key_id: 7 } }));
  assert.deepEqual([await rows.get('key'), await rows.get('key')], [1, 1]);
  await rows.revoke({ api_key_id: 7 });
  assert.equal(await rows.get('key'), 2);
  await revokd.close();
  double.reset();
  assert.deepEqual([await rows.get('key'), await rows.get('key')], [3, 3]);
});

test('an adapter accepts a long expired token only if a logout of its session would be held', async () => {
  const service = protectJwtService(revokd, { verifyAsync: async () => ({}) });
  const exp = Math.floor(Date.now() / 1000) - 3600;
  const token = sign({ sub: 'ann', sid: 'laptop', iat: exp - 60, exp });
  await service.verifyAsync(token);
  assert.deepEqual(await revokd.check(token), { verdict: 'expired' });
  await assert.rejects(revokd.allow(token), { name: 'ExpiredError' });
  await revokd.logout(token);
  await assert.rejects(service.verifyAsync(token), { name: 'RevokedError' });

  for (const claims of [{ iat: exp - 60 }, { sid: 'pc', iat: undefined }, { sid: 'pc', iat: exp - 91 * 86_400 }]) {
    await assert.rejects(service.verifyAsync(sign({ sub: 'ann', exp, ...claims })), { name: 'ExpiredError' });
  }
});
