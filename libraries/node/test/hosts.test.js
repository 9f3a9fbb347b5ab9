import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Revokd } from 'revokd';
import { freePort, SECRET, setUpCluster, sign, singleNode, start, stop, until } from './cluster.js';
import { startWorker } from './workerd.js';

const node = await singleNode();
after(() => stop(node.child));
const other = new Revokd({ url: node.url, timeoutMs: 60_000 });

function host(t, file, url = node.url, timeout = 60_000) {
  const env = { REVOKD_URL: url, TOKEN: sign({ sub: 'watched' }), TIMEOUT: timeout };
  const child = start(process.execPath, [`test/hosts/${file}`], { env });
  t.after(() => stop(child));
  child.check = (token) => (child.stdin.write(token + '\n'), child.line());
  return child;
}

test("every worker of Node's cluster remembers, and rejects a token once its revocation has returned", async (t) => {
  const url = `http://127.0.0.1:${await host(t, 'cluster.js').line()}`;
  await other.revoke(sign({ sub: 'first' })); // a new shape voids everything, which would prove less
  const token = sign({ sub: 'ann' });
  const everyWorker = (what, fits) => {
    const workers = new Set();
    return until(what, async () => {
      const answer = await (await fetch(url, { headers: { authorization: token } })).json();
      if (fits(answer)) workers.add(answer.worker);
      return workers.size === 4;
    });
  };
  await everyWorker('hits', ({ verdict, hits }) => (assert.equal(verdict, 'active'), hits > 0));
  await other.revoke(token);
  await everyWorker('refusals', ({ verdict }) => (assert.equal(verdict, 'revoked'), true));
});

test('a process that was stopped for 40 s trusts nothing from before', async (t) => {
  const doomed = await singleNode();
  const [first, second] = [host(t, 'lines.cjs'), host(t, 'lines.cjs', doomed.url)];
  const token = sign({ sub: 'bob' });
  for (const child of [first, second]) {
    assert.equal(await child.check(token), 'active');
    child.kill('SIGSTOP');
    child.stdin.write(token + '\n'); // it finds this beside the old answer to its follower
  }
  await sleep(3000);
  await other.revoke(token);
  await stop(doomed.child);
  await sleep(37_000);
  for (const child of [first, second]) child.kill('SIGCONT');
  assert.deepEqual([await first.line(), await second.line()], ['revoked', 'unknown']);
});

test('a process exits without close, after its last check', async (t) => {
  const dead = `http://127.0.0.1:${await freePort()}`;
  for (const [url, verdict] of [
    [node.url, 'active'],
    [dead, 'unknown'],
  ]) {
    const child = host(t, 'lines.cjs', url, 600_000);
    assert.equal(await child.check(sign({ sub: 'carol' })), verdict);
    child.stdin.end(sign({ sub: 'dave' }) + '\n');
    assert.equal(await child.line(), verdict);
    await until('the exit', () => child.exitCode !== null);
    assert.equal(child.exitCode, 0, child.log);
  }
});

/** The packages' install scripts do not run, so this finds the program among their optional dependencies. */
function binary(scope, path) {
  const names = readdirSync(scope).filter((name) => !name.includes('musl'));
  return names.map((name) => `${scope}/${name}/${path}`).find(existsSync);
}

test('Bun and Deno run both variants, and exit without close', async (t) => {
  const cluster = await setUpCluster();
  const nodes = [0, 1, 2].map(cluster.start);
  t.after(() => Promise.all(nodes.map(stop)));
  for (const [program, ...args] of [
    [binary('node_modules/bun-oldest/node_modules/@oven', 'bin/bun'), '--no-install'],
    [binary('node_modules/@oven', 'bin/bun'), '--no-install'],
    [binary('node_modules/@deno', 'deno'), 'run', '--allow-all', '--cached-only'],
  ]) {
    const quiet = { DO_NOT_TRACK: '1', DENO_NO_UPDATE_CHECK: '1', HOME: process.cwd() };
    const env = { ...quiet, PLAIN_URL: node.url, TLS_URL_FILE: cluster.urlFile };
    const child = start(program, [...args, 'test/hosts/runtime.js'], { env });
    t.after(() => stop(child));
    assert.equal(await child.line(), 'done', program);
    await until(`the exit of ${program}`, () => child.exitCode !== null);
    assert.equal(child.exitCode, 0, child.log);
  }
});

test('workerd runs the edge variant, without the compatibility for Node.js', async (t) => {
  const { url, child } = await singleNode();
  const define = { 'process.env.NODE_URL': JSON.stringify(url), 'process.env.SECRET': JSON.stringify(SECRET) };
  const { runtime, port } = await startWorker('test/hosts/worker.js', define);
  t.after(() => Promise.all([runtime, child].map(stop)));
  const get = (path, token) =>
    fetch(`http://127.0.0.1:${port}${path}`, { headers: { authorization: `Bearer ${token}` } });
  const [ann, bob] = [sign({ sub: 'ann' }), sign({ sub: 'bob' })];
  await until('workerd', () => (assert.equal(runtime.exitCode, null, runtime.log), get('/me', ann).catch(() => false)));

  const all = await Promise.all(Array.from({ length: 20 }, () => get('/me', bob)));
  assert.deepEqual(new Set(all.map(({ status }) => status)), new Set([200]), runtime.log);
  await until('a hit', async () => (await (await get('/lagging', ann)).json()).hits > 0);
  assert.equal((await get('/logout', ann)).status, 200);
  assert.equal((await get('/me', ann)).status, 401);
  await new Revokd({ url }).revokeUser('bob');
  assert.equal((await get('/me', bob)).status, 401);
  await stop(child);
  const waiting = await Promise.all([1, 2, 3].map(() => get('/me', sign({ sub: 'carol' }))));
  assert.deepEqual(waiting.map(({ status }) => status), [503, 503, 503]);
  assert.doesNotMatch(runtime.log, /different request|cross.request/i);
});

test('the command of the guide installs the package from a fresh clone', (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'revokd-node-'));
  t.after(() => rmSync(cwd, { recursive: true }));
  const guide = process.env.REVOKD_GUIDE;
  const filter = (path) => !/node\/(node_modules|dist)$/.test(path);
  cpSync(join(guide, '../../../libraries/node'), join(cwd, 'revokd/libraries/node'), { recursive: true, filter });
  writeFileSync(join(cwd, 'package.json'), '{"private":true}');
  execSync(/^npm install .*libraries\/node.*/m.exec(readFileSync(guide, 'utf8'))[0], { cwd, stdio: 'pipe' });
  // The application needs only its tarball from now on.
  rmSync(join(cwd, 'revokd'), { recursive: true });
  assert.equal(execSync(`npm ci >&2 && node -p "require('revokd').Revokd.name"`, { cwd }).toString(), 'Revokd\n');
});
