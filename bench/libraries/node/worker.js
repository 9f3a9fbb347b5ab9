// One process of a fleet, with revokd or with a denylist in Redis. bench/scenario_fleet_workers.go has the protocol.
import { createInterface } from 'node:readline';

// open returns a client, and its check.
async function open(url) {
  const [address, setting] = url.split('+').reverse();
  if (address.startsWith('redis:')) {
    const { createClient } = await import('redis');
    const cache = setting === 'cache' ? { RESP: 3, clientSideCache: {} } : {};
    const denylist = await createClient({ url: address, ...cache }).connect();
    return [denylist, async (id) => (await denylist.exists(id)) === 0];
  }
  const { Revokd } = await import('revokd');
  const revokd = new Revokd(setting ? { url: address, filter: setting === 'filter' } : { url: address });
  return [revokd, async (_, token) => (await revokd.check(token)).verdict === 'active'];
}

let client;
let accepts;

async function countAccepted(words) {
  let next = 1;
  let accepted = 0;
  const caller = async () => {
    while (next < words.length) if (await accepts(words[next++], words[next++])) accepted++;
  };

  const callers = [];
  while (callers.length < Number(words[0])) callers.push(caller());
  for (const running of callers) await running;
  return accepted;
}

async function timeAccepted(words) {
  const times = [];
  for (let i = 1; i < words.length; i += 2) {
    const began = process.hrtime.bigint();
    if (await accepts(words[i], words[i + 1])) times.push(process.hrtime.bigint() - began);
  }
  return times.join(' ');
}

async function hit(id, token) {
  const before = client.status().hits;
  return Number((await accepts(id, token)) && client.status().hits > before);
}

async function block(id, token) {
  const accepted = await accepts(id, token);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000); // unlike a loop, it takes no CPU time
  return Number(accepted);
}

async function reopen(url) {
  await client?.close();
  [client, accepts] = await open(url);
  return 'open';
}

function answer(words) {
  switch (words[0]) {
    case 'open':
      return reopen(words[1]);
    case 'time':
      return timeAccepted(words);
    case 'hit':
      return hit(words[1], words[2]);
    case 'block':
      return block(words[1], words[2]);
    case 'filter': {
      const { state, cleared } = client.status().filter ?? { state: 'none', cleared: 0 };
      return `${state} ${cleared}`;
    }
    default:
      return countAccepted(words);
  }
}

createInterface({ input: process.stdin }).on('line', async (line) => {
  process.stdout.write(`${await answer(line.split(' '))}\n`);
});
