// For Bun and Deno: a check, a watcher and a logout, with and without TLS. It closes no client.
import assert from 'node:assert/strict';
import { Revokd } from 'revokd';
import { Revokd as Edge } from 'revokd/edge';
import { sign, until } from '../cluster.js';

const options = { timeoutMs: 60_000 };
for (const make of [
  () => new Revokd({ ...options, url: process.env.PLAIN_URL }),
  () => new Revokd({ ...options, urlFile: process.env.TLS_URL_FILE }),
  () => new Edge({ ...options, url: process.env.PLAIN_URL }),
]) {
  const [revokd, other, token] = [make(), make(), sign({ sub: 'erin' })];
  await revokd.ready(60_000);
  await revokd.allow(token);
  let called = false;
  revokd.onRevoked(token, () => (called = true));
  await other.logout(token);
  await until('the watcher', () => called);
  await assert.rejects(revokd.allow(token), { name: 'RevokedError' });
}
console.log('done');
