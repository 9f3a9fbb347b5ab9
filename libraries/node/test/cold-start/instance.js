// A new instance of a function. It prints the milliseconds of its import, its first check and a later check.
import assert from 'node:assert/strict';
import 'node:http'; // A function's runtime has loaded it already.

const { REDIS_URL, REDIS_CA, TOKEN } = process.env;

async function revokd({ Revokd }) {
  const client = new Revokd({ follower: false, timeoutMs: 60_000 });
  return () => client.allow(TOKEN);
}

async function redis({ createClient }) {
  const client = await createClient({ url: REDIS_URL, socket: { tls: true, ca: REDIS_CA } }).connect();
  return async () => assert.equal(await client.exists(['jti:1', 'sid:1', 'user:1']), 0);
}

const name = process.argv[2];
const began = performance.now();
const library = await import(name);
const imported = performance.now();
const check = await (name === 'revokd' ? revokd : redis)(library);
await check();
const checked = performance.now();

const LATER = 20;
for (let i = 0; i < LATER; i++) await check();
console.log(JSON.stringify([imported - began, checked - imported, (performance.now() - checked) / LATER]));
