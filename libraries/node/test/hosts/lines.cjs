// Prints the verdict of each line. It never closes its client, and has a watcher to the end.
const { Revokd } = require('revokd');

const revokd = new Revokd({ timeoutMs: Number(process.env.TIMEOUT), log() {} });
revokd.real.outage.waits = false; // or a dead node would cost the whole timeout
revokd.onRevoked(process.env.TOKEN, () => {});
require('node:readline')
  .createInterface({ input: process.stdin })
  .on('line', async (token) => console.log((await revokd.check(token)).verdict));
