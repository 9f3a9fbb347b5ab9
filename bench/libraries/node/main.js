// Measures the package for Node.js beside node-redis: libraries/node/check bench [checks] [spread] [kill] [express]
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'redis';
import { Revokd } from 'revokd';
import { freePort, SECRET, setUpCluster, sign, singleNode, start, stop, until } from './test/cluster.js';

const quantile = (values, q) => values.toSorted((a, b) => a - b)[Math.ceil(q * values.length) - 1];
const median = (values) => quantile(values, 0.5);
const row = (name, value) => console.log(name.padEnd(58), value);
const delays = (ms) => `p50 ${median(ms).toFixed(1)} ms, p99 ${quantile(ms, 0.99).toFixed(1)} ms of ${ms.length}`;
const times = (n, make) => Array.from({ length: n }, (_, i) => make(i));

let users = 0;
/** Returns a token of about 500 bytes. */
const newToken = () => sign({ sub: `user-${users++}`, sid: `session-${users}`, scope: 'read write '.repeat(20) });

const node = await singleNode();
const redisPort = await freePort();
const redisUrl = `redis://127.0.0.1:${redisPort}`;
start('redis-server', ['--port', redisPort, '--bind', '127.0.0.1', '--save', '']);
const redis = await createClient({ url: redisUrl })
  .on('error', () => {})
  .connect();
const revokd = new Revokd({ url: node.url, settleMs: 0, timeoutMs: 30_000, log() {} });
// Three shapes are live.
await Promise.all([revokd.revoke(newToken()), revokd.revokeSession('gone'), revokd.revokeUser('gone')]);

/** Returns the microseconds of processor time for each input. */
async function cost(inputs, call) {
  const began = process.cpuUsage();
  for (let i = 0; i < inputs.length; i++) await call(inputs[i]);
  const { user, system } = process.cpuUsage(began);
  return (user + system) / inputs.length;
}

/** Returns a new string, as a server gets it from a header. V8 has not hashed it yet. */
const fromHeader = (token) => Buffer.from(`Bearer ${token}`).toString('latin1').slice('Bearer '.length);

const parts = {
  async checks() {
    const allow = (token) => revokd.allow(token);
    const lookUp = (key) => redis.get(key);
    const keys = (n) => times(n, () => `denied:${users++}`);
    // The compiler needs many calls, and they go faster side by side.
    await Promise.all(times(12, () => cost(keys(1500), lookUp)));
    await Promise.all(times(12, () => cost(times(1500, newToken).map(fromHeader), allow)));

    const costs = { redis: [], fresh: [], known: [] };
    for (let round = 0; round < 9; round++) {
      const tokens = times(500, newToken);
      costs.redis.push(await cost(keys(500), lookUp));
      costs.fresh.push(await cost(tokens.map(fromHeader), allow));
      // Each token is checked soon after it was read, as in a server. The reading is not measured.
      const known = [];
      for (let i = 0; i < 50; i++) known.push(await cost(tokens.map(fromHeader), allow));
      costs.known.push(known.reduce((a, b) => a + b) / known.length);
    }
    const [get, fresh, known] = Object.values(costs).map((rounds) => median(rounds.slice(2)));
    row('Redis GET, processor time', `${get.toFixed(1)} us`);
    row('a token seen before', `${known.toFixed(2)} us, 1/${(get / known).toFixed(0)}`);
    row('a new token', `${fresh.toFixed(1)} us, ${(fresh / get).toFixed(2)}x`);
  },

  async spread() {
    const workers = times(16, () => start(process.execPath, ['worker.js'], { env: { REVOKD_URL: node.url } }));
    const lines = () => Promise.all(workers.map((worker) => worker.line()));
    const ms = [];
    for (let round = 0; round < 110; round++) {
      const token = newToken();
      for (const worker of workers) worker.stdin.write(token + '\n');
      await lines();
      await sleep(20);
      await revokd.revoke(token);
      const acknowledged = process.hrtime.bigint();
      ms.push(Math.max(0, ...(await lines()).map((refused) => Number(BigInt(refused) - acknowledged) / 1e6)));
    }
    await Promise.all(workers.map(stop));
    row('from the acknowledgement until 16 workers refuse', delays(ms.slice(10)));
  },

  async kill() {
    const cluster = await setUpCluster();
    const nodes = times(3, cluster.start);
    const ms = [];
    for (let round = 0; round < 5; round++) {
      // A new client begins with the first node.
      const clients = times(6, () => new Revokd({ urlFile: cluster.urlFile, timeoutMs: 30_000, log() {} }));
      await until('all nodes', () => clients[0].revoke(newToken(), { ack: 'all' }).catch(() => undefined));
      await sleep(2000);
      clients[0].close();
      const answered = async (client) => {
        while ((await client.check(newToken())).verdict !== 'active') await sleep(1);
        return performance.now();
      };
      await Promise.all(clients.slice(1).map(answered));
      const killed = performance.now();
      await stop(nodes[0]);
      for (const at of await Promise.all(clients.slice(1).map(answered))) ms.push(at - killed);
      for (const client of clients) client.close();
      nodes[0] = cluster.start(0);
    }
    await Promise.all(nodes.map(stop));
    row('a node is killed, until a new token is judged', delays(ms));
  },

  async express() {
    const env = { REVOKD_URL: node.url, REDIS_URL: redisUrl, SECRET, NODE_ENV: 'production' };
    const apps = [];
    for (const name of ['redis', 'revokd', 'once', 'none']) {
      apps.push({ name, child: start(process.execPath, ['app.js', name], { env }), rates: [], costs: [] });
    }
    for (const app of apps) app.port = Number(await app.child.line());
    const run = async (app, count) => {
      const tokens = times(count, newToken);
      const queue = times(50 * count, (i) => tokens[i % count]);
      const used = async () => (app.child.stdin.write('\n'), Number(await app.child.line()));
      const [before, began] = [await used(), performance.now()];
      await Promise.all(times(16, () => load(app.port, queue)));
      return { rate: (1000 * 50 * count) / (performance.now() - began), us: ((await used()) - before) / (50 * count) };
    };
    await Promise.all(apps.map((app) => run(app, 300))); // for the compiler
    for (let round = 0; round < 9; round++) {
      for (const app of apps) {
        const { rate, us } = await run(app, 64);
        app.rates.push(rate);
        app.costs.push(us);
      }
    }
    await Promise.all(apps.map(({ child }) => stop(child)));
    const [base] = apps;
    for (const { name, rates, costs } of apps) {
      const [rate, us] = [median(rates), median(costs)];
      const ratios = [rate / median(base.rates), median(base.costs) / us].map((r) => r.toFixed(2));
      row(`Express with ${name}`, `${rate.toFixed(0)}/s, ${ratios[0]}x; ${us.toFixed(0)} us, ${ratios[1]}x`);
    }
  },
};

/** Sends the requests of a queue over one connection. A real client would cost more than the server. */
function load(port, queue) {
  return new Promise((resolve, reject) => {
    const socket = connect(port, '127.0.0.1').setNoDelay().on('error', reject);
    const next = () => {
      if (queue.length === 0) return resolve(socket.destroy());
      socket.write(`GET /me HTTP/1.1\r\nHost: app\r\nAuthorization: Bearer ${queue.pop()}\r\n\r\n`);
    };
    socket.on('data', (data) => (data.toString('latin1', 9, 12) === '200' ? next() : reject(new Error(`${data}`))));
    next();
  });
}

for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(parts)) await parts[name]();
process.exit();
