// Watches each token that it reads. It prints a line when the token is remembered, and the time when it is refused.
import { createInterface } from 'node:readline';
import { Revokd } from 'revokd';

const revokd = new Revokd({ timeoutMs: 30_000 });
createInterface({ input: process.stdin }).on('line', async (token) => {
  await revokd.allow(token);
  revokd.onRevoked(token, () => console.log(String(process.hrtime.bigint())));
  console.log('ready');
});
