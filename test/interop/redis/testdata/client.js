// A denylist as applications keep it in Redis, with node-redis.
const assert = require("assert");
const { randomUUID } = require("crypto");
const { createClient } = require("redis");

const token = () => `blacklist:${randomUUID()}`;

async function main() {
  const denylist = createClient({ socket: { port: Number(process.env.PORT), host: "127.0.0.1" } });
  denylist.on("error", (error) => { throw error; });
  await denylist.connect();
  const one = token();
  const many = Array.from({ length: 100 }, token);
  assert.strictEqual(await denylist.get(one), null);
  assert.strictEqual(await denylist.exists(one), 0);
  assert.strictEqual(await denylist.setEx(one, 3600, "revoked"), "OK");
  assert.strictEqual(await denylist.get(one), "revoked");
  assert.strictEqual(await denylist.exists(one), 1);
  assert.strictEqual(await denylist.set(one, "revoked", { EX: 60, NX: true }), null);
  await Promise.all(many.map((key) => denylist.set(key, "revoked", { EX: 60 }))); // are sent together
  assert.deepStrictEqual(await denylist.mGet([...many, token()]), [...many.map(() => "revoked"), null]);
  const key = token();
  assert.deepStrictEqual(await denylist.multi().setEx(key, 60, "revoked").exists(key).exec(), ["OK", 1]);

  if (process.env.TOKEN) { // it is revokd
    await assert.rejects(denylist.del(one), /cannot be taken back/);
    await assert.rejects(denylist.set("session:ann", "x"), /--redis-key/);
    await assert.rejects(denylist.get("session:ann"), /--redis-key/);
    const verdict = async () => (await denylist.sendCommand(["REVOKD.CHECK", process.env.TOKEN]))[1];
    assert.strictEqual(await verdict(), "active");
    await denylist.sendCommand(["REVOKD.REVOKE", "USER", process.env.USER_ID]);
    assert.strictEqual(await verdict(), "revoked");
  }
  await denylist.quit();
  console.log("done");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
