// Rotation, fresh reads and the rows of API keys, against real nodes.
import assert from 'node:assert/strict';
import { Revokd, Rows } from 'revokd';
import { sign, singleNode, stop } from './cluster.js';

const claimsOf = (token) => JSON.parse(Buffer.from(token.split('.')[1], 'base64url'));

export async function testRenewals(t, urlFile, other) {
  // This client hears of no change unless it asks.
  const revokd = new Revokd({ urlFile, timeoutMs: 60_000, follower: false, maxLagMs: 300_000, log() {} });
  t.after(() => revokd.close());

  await t.test('a fresh read is not answered from memory', async () => {
    const token = sign({ sub: 'fresh' });
    await revokd.allow(token);
    await revokd.allowNow(token);
    await other.revoke(token);
    for (const subject of [token, claimsOf(token)]) assert.equal((await revokd.checkNow(subject)).verdict, 'revoked');
  });

  await t.test('a token from before rotation begins a session, and its reuse ends that', async () => {
    const first = sign({ sub: 'rita' });
    const next = await revokd.rotate(first, { graceMs: 300_000 });
    assert.deepEqual(next, { sid: next.sid, gen: 1, auth_time: claimsOf(first).iat });
    assert.deepEqual(await other.rotate(claimsOf(first), { graceMs: 300_000 }), next);
    assert.deepEqual(await revokd.rotate(first, { graceMs: 400 * 86_400_000 }), next);
    const second = sign({ sub: 'rita', ...next });
    await revokd.allow(second);
    assert.equal((await revokd.rotate(second)).gen, 2);
    await assert.rejects(revokd.rotate(first), { name: 'ReusedError', status: 401 });
    await assert.rejects(revokd.allow(second), { name: 'RevokedError' });
    for (const [token, name] of [
      [second, 'RevokedError'],
      [sign({ exp: 1 }), 'ExpiredError'],
      [sign({}, 'another secret'), 'UnknownError'],
      ['opaque', 'UnknownError'],
    ]) {
      for (const method of ['rotate', 'allowNow']) await assert.rejects(revokd[method](token), { name });
    }
  });

  await t.test('a row is read again when its key, user or tenant is revoked', async (t) => {
    const { url, child } = await singleNode(); // the credential of the cluster may not revoke keys and tenants
    t.after(() => stop(child));
    const [revokd, other] = [0, 1].map(() => new Revokd({ url, timeoutMs: 60_000, follower: false, log() {} }));
    let [id, reads, meanwhile] = [7, 0, undefined];
    const rows = new Rows(revokd, async () => {
      const found = id && { row: id, claims: { api_key_id: id, sub: `user-${id}`, tenant_id: `tenant-${id}` } };
      reads++;
      await meanwhile?.();
      return found;
    });
    for (const change of [
      () => new Rows(other, assert.fail).revoke({ api_key_id: 7 }),
      () => other.revokeUser('user-8'),
      () => other.write('Revoke', { who: { tenant: 'tenant-9' } }),
    ]) {
      for (let i = 0; i < 3; i++) assert.equal(await rows.get('key'), id);
      assert.equal(reads, id++ - 6);
      assert.equal(await rows.get('key', { after: (await change()).after }), id);
    }
    meanwhile = () => ((id = 0), (meanwhile = undefined), rows.revoke({ api_key_id: 10 })); // it overtakes the read
    assert.deepEqual([await rows.get('new'), await rows.get('new'), await rows.get('key')], [10, undefined, undefined]);
  });
}
