// Prints the table of "Cold starts" in README.md. The clients take turns, and all have TLS and a credential.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { availableParallelism, cpus } from 'node:os';
import { Revokd } from 'revokd';
import { freePort, setUpCluster, sign, start, stop, until } from '../cluster.js';

const rounds = Number(process.argv[2]);
if (!Number.isInteger(rounds) || rounds < 1) throw new Error('ROUNDS must be a positive integer');

async function startNodes() {
  const cluster = await setUpCluster();
  [0, 1, 2].forEach(cluster.start);
  const client = new Revokd({ urlFile: cluster.urlFile, log() {} });
  await until('the cluster', () => client.revoke(sign({ sub: 'first' }), { ack: 'all' }).catch(() => undefined));
  await client.close();
  return { REVOKD_URL: readFileSync(cluster.urlFile, 'utf8') };
}

async function startRedis() {
  const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout redis.key -out redis.crt
    -subj /CN=redis -addext subjectAltName=IP:127.0.0.1`;
  execFileSync('openssl', request.split(/\s+/), { stdio: 'pipe' });

  const port = await freePort();
  const flags = `--bind 127.0.0.1 --port 0 --tls-port ${port} --tls-cert-file redis.crt --tls-key-file redis.key
    --tls-auth-clients no --requirepass password`;
  const server = start('redis-server', flags.split(/\s+/));
  await until('Redis', async () => (await server.line()).includes('Ready to accept'));
  return { REDIS_URL: `rediss://:password@127.0.0.1:${port}`, REDIS_CA: readFileSync('redis.crt', 'utf8') };
}

const env = { ...(await startNodes()), ...(await startRedis()), TOKEN: sign({ sub: 'ann' }) };
// @redis/client is node-redis without the modules that a denylist does not need, so it loads faster.
const samples = { revokd: [], '@redis/client': [] };
for (let round = 0; round < rounds; round++) {
  for (const [name, times] of Object.entries(samples)) {
    const instance = start(process.execPath, ['test/cold-start/instance.js', name], { env });
    times.push(JSON.parse(await instance.line()));
    await stop(instance);
  }
}

const median = (values) => values.sort((a, b) => a - b)[values.length >> 1];
console.log('| Client | Import | Connection and first check | Later check |\n|---|--:|--:|--:|');
for (const [name, times] of Object.entries(samples)) {
  const cells = [0, 0, 1].map((digits, step) => `${median(times.map((time) => time[step])).toFixed(digits)} ms`);
  console.log(`| \`${name}\` | ${cells.join(' | ')} |`);
}
const machine = `${availableParallelism()} cores of ${cpus()[0].model}, Node.js ${process.versions.node}`;
console.log(`\nMedians of ${rounds} processes; ${machine}, ${new Date().toISOString().slice(0, 10)}`);
process.exit(); // which ends the servers
