// One process of a fleet, with revokd or with a denylist in Redis. bench/scenario_fleet_workers.go has the protocol.
import { createInterface } from 'node:readline';

async function checkerFor(url) {
  if (url.startsWith('redis:')) {
    const { createClient } = await import('redis');
    const denylist = await createClient({ url }).connect();
    return async (id) => (await denylist.exists(id)) === 0;
  }
  const { Revokd } = await import('revokd');
  const revokd = new Revokd({ url });
  return async (_, token) => (await revokd.check(token)).verdict === 'active';
}

const accepts = await checkerFor(process.argv[2]);

createInterface({ input: process.stdin }).on('line', async (line) => {
  const words = line.split(' ');
  let next = 1;
  let accepted = 0;
  const caller = async () => {
    while (next < words.length) if (await accepts(words[next++], words[next++])) accepted++;
  };

  const callers = [];
  while (callers.length < Number(words[0])) callers.push(caller());
  for (const running of callers) await running;
  process.stdout.write(`${accepted}\n`);
});
