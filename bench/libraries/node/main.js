// Measures the package for Node.js beside node-redis. bench/libraries.go runs it, and explains arguments and output.
import { connect } from 'node:net';
import { createClient } from 'redis';
import { Revokd } from 'revokd';
import { freePort, SECRET, sign, singleNode, start } from './test/cluster.js';

const REQUESTS_PER_TOKEN = 50;

const [part, seconds, ...guards] = process.argv.slice(2);
const times = (n, make) => Array.from({ length: n }, (_, i) => make(i));

/** Repeats a round, which returns its figures. The first half of the time is for the compiler. */
async function measure(round) {
  for (const warm of [false, true]) {
    const end = performance.now() + 500 * seconds;
    do {
      const figures = await round(warm);
      if (warm) for (const figure of figures) console.log(figure.join(' '));
    } while (performance.now() < end);
  }
}

let users = 0;
/** Returns a token of about 500 bytes. */
const newToken = () => sign({ sub: `user-${users++}`, sid: `session-${users}`, scope: 'read write '.repeat(20) });

let inUse = times(REQUESTS_PER_TOKEN, newToken);
/** Returns the tokens of the next requests. With each login the oldest token goes, and all others make a request. */
const traffic = (logins) => times(logins, () => (inUse = [newToken(), ...inUse.slice(0, -1)])).flat();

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
  checks() {
    const allow = (token) => revokd.allow(token);
    const lookUp = (key) => redis.get(key);
    return measure(async () => {
      const [keys, tokens] = [times(500, () => `denied:${users++}`), times(500, newToken)];
      const get = await cost(keys, lookUp);
      const fresh = await cost(tokens.map(fromHeader), allow);
      // Each token is checked soon after it was read, as in a server. The reading is not measured.
      let known = 0;
      for (let i = 0; i < 20; i++) known += (await cost(tokens.map(fromHeader), allow)) / 20;
      return Object.entries({ get, known, new: fresh });
    });
  },

  async requests() {
    const env = { REVOKD_URL: node.url, REDIS_URL: redisUrl, SECRET, NODE_ENV: 'production' };
    const apps = guards.map((name) => start(process.execPath, ['app.js', name], { env, cwd: import.meta.dirname }));
    const ports = await Promise.all(apps.map(async (app) => Number(await app.line())));
    const rate = async (port, tokens) => {
      const [queue, began] = [tokens.toReversed(), performance.now()];
      await Promise.all(times(16, () => load(port, queue)));
      return (1000 * tokens.length) / (performance.now() - began);
    };
    // The code for new tokens runs too seldom to be compiled in the time that a benchmark has.
    const logins = times(Math.ceil((500 * seconds) / guards.length), newToken);
    await Promise.all(ports.map((port) => rate(port, logins)));
    // Short turns, so that all applications meet the same machine.
    return measure(async (warm) => {
      const [tokens, figures] = [traffic(16), []];
      if (!warm) return Promise.all(ports.map((port) => rate(port, tokens)));
      for (const [i, port] of ports.entries()) figures.push([guards[i], await rate(port, tokens)]);
      return figures;
    });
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

await parts[part]();
process.exit();
