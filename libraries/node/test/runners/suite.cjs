// The tests of an application, for any runner. Fake timers are on, and the application has made its client already.
const assert = require('node:assert/strict');
const { createHmac, randomUUID } = require('node:crypto');

function sign(sub) {
  const iat = Math.floor(Date.now() / 1000);
  const parts = [{ alg: 'HS256' }, { sub, iat, exp: iat + 3600, jti: randomUUID() }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${signed}.${createHmac('sha256', process.env.SECRET).update(signed).digest('base64url')}`;
}

module.exports = ({ test, advance, double, revokd, variants }) => {
  test('a logout takes effect, and a login works when the clock has advanced', async () => {
    const token = sign('ann');
    await revokd.allow(token);
    await revokd.logoutEverywhere(token);
    await assert.rejects(revokd.allow(token), { name: 'RevokedError' });
    advance(1000);
    await revokd.allow(sign('ann'));
    await double.client.blockUser('ann');
    double.outage();
    await assert.rejects(revokd.allow(sign('bob')), { status: 503 });
  });

  test('the next test starts empty', () => revokd.allow(sign('ann')));

  test('the real client ends its calls', async () => {
    double.restore();
    for (const Variant of variants) {
      const [real, token] = [new Variant({ url: process.env.NODE_URL, timeoutMs: 60_000 }), sign('carol')];
      await real.allow(token);
      await real.logout(token);
      await assert.rejects(real.allow(token), { name: 'RevokedError' });
      await real.close();
      const silent = new Variant({ url: process.env.SILENT_URL, timeoutMs: 50, log() {} });
      await assert.rejects(silent.allow(token), { status: 503 });
    }
  });
};
