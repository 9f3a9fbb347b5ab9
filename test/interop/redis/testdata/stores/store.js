// A denylist in Keyv, or in cache-manager on Keyv. stores_test.go explains the lines.
const readline = require("node:readline");
const { Keyv } = require("keyv");
const KeyvRedis = require("@keyv/redis").default;
const { createCache } = require("cache-manager");

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [port, list, id, seconds, value] = line.split(" ");
    const keyv = new Keyv({ store: new KeyvRedis(`redis://127.0.0.1:${port}`) });
    const cache = process.argv[2] === "keyv" ? keyv : createCache({ stores: [keyv] });
    const key = `${list}:${id}`;
    if (value) await cache.set(key, JSON.parse(value), seconds * 1000);
    console.log(value ? "done" : String((await cache.get(key)) ?? "none"));
    await keyv.disconnect();
  }
}

main();
