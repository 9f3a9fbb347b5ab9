// Real nodes and other processes for the tests and the benchmarks.
import { execFileSync, spawn } from 'node:child_process';
import { createHmac, randomInt, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

export const SECRET = 'the secret of the tests, which is long enough';
export const REFRESH_SECRET = 'the secret of the refresh tokens, which is another';

const children = new Set();
process.on('exit', () => children.forEach((child) => child.kill('SIGKILL')));
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

/** Starts a process that ends with this one. `line` resolves with its next line of output. */
export function start(program, args, options = {}) {
  const child = spawn(program, args, { stdio: 'pipe', ...options });
  children.add(child);
  child.log = '';
  child.stderr.on('data', (data) => (child.log = (child.log + data).slice(-20_000)));
  child.ended = once(child, 'close').finally(() => children.delete(child));
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  child.line = async () => {
    const { value, done } = await lines.next();
    if (!done) return value;
    await child.ended;
    throw new Error(`${args.join(' ')} has ended:\n${child.log}`);
  };
  return child;
}

export async function stop(child) {
  child.kill('SIGKILL');
  await child.ended;
}

/** Repeats a function until its result is truthy. */
export async function until(what, condition) {
  for (const end = performance.now() + 120_000; performance.now() < end; await sleep(20)) {
    const result = await condition();
    if (result) return result;
  }
  throw new Error(`waited in vain for ${what}`);
}

/** Returns a port below those that the kernel hands out, so that it stays free. */
export async function freePort() {
  for (;;) {
    const port = randomInt(20_000, 32_000);
    const server = createServer().listen(port, '127.0.0.1');
    const free = await once(server, 'listening').catch(() => undefined);
    await new Promise((resolve) => server.close(resolve));
    if (free) return port;
  }
}

export function sign(claims, secret = SECRET) {
  const iat = Math.floor(Date.now() / 1000);
  const parts = [
    { alg: 'HS256', typ: 'JWT' },
    { iat, exp: iat + 3600, jti: randomUUID(), ...claims },
  ];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${signed}.${createHmac('sha256', secret).update(signed).digest('base64url')}`;
}

/** Makes a client fail at once in an outage. It would wait for its timeout, which is long for slow machines. */
export function withoutWaiting(client) {
  client.real.outage.waits = false;
  return client;
}

/** Gives the client in the guide's code such a timeout. */
export const patient = (code) =>
  code.replace('new Revokd()', `(${withoutWaiting})(new Revokd({ timeoutMs: 60_000 }))`);

function directory() {
  const dir = mkdtempSync(join(tmpdir(), 'revokd-node-'));
  process.on('exit', () => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));
  writeFileSync(join(dir, 'secret.txt'), SECRET);
  writeFileSync(join(dir, 'refresh.txt'), REFRESH_SECRET);
  return dir;
}

/** Starts one node without TLS. `flags` say which keys it has, and may name the `files`. */
export async function singleNode(flags = ['--jwt-secret-file', 'secret.txt'], files = {}) {
  const [cwd, address] = [directory(), `127.0.0.1:${await freePort()}`];
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
  const args = ['agent', ...flags, '--data-dir', 'data', '--api-addr', address];
  const child = start(process.env.REVOKD_BIN, args, { cwd, env: { HOME: cwd } });
  const url = `http://${address}`;
  await until('the node', async () => {
    if (child.exitCode !== null) throw new Error(child.log);
    return (await fetch(`${url}/readyz`).catch(() => undefined))?.ok;
  });
  return { url, child };
}

/** Makes the files of three nodes with TLS, as the manual does. `start` starts one of them. */
export async function setUpCluster() {
  const cwd = directory();
  const [api, gossip] = [await freePort(), await freePort()];
  const names = [1, 2, 3].flatMap((n) => ['--node', `n${n}=127.0.0.${n}`]);
  const secrets = ['secret.txt', 'refresh.txt'].flatMap((file) => ['--jwt-secret-file', file]);
  execFileSync(process.env.REVOKD_BIN, ['setup', ...names, ...secrets], { cwd, stdio: 'pipe' });
  const move = (file) => {
    const path = join(cwd, 'cluster', file);
    writeFileSync(path, readFileSync(path, 'utf8').replaceAll(':7950', `:${api}`).replaceAll(':7956', `:${gossip}`));
    return path;
  };
  const configs = [1, 2, 3].map((n) => move(`nodes/n${n}/config.yaml`));
  const agent = (i) => ['agent', '--config', configs[i], '--data-dir', `data${i}`];
  return {
    urlFile: move('app/revokd.url'),
    start: (i) => start(process.env.REVOKD_BIN, agent(i), { cwd, env: { HOME: cwd } }),
  };
}
