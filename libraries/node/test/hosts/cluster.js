// Four workers share a port. The client is made, and used, before they are started.
import cluster from 'node:cluster';
import { createServer } from 'node:http';
import { Revokd } from 'revokd';

const revokd = new Revokd({ timeoutMs: 60_000 });
await revokd.allow(process.env.TOKEN);

if (cluster.isPrimary) {
  let listening = 0;
  cluster.on('listening', (_, { port }) => ++listening === 4 && console.log(port));
  for (let i = 0; i < 4; i++) cluster.fork();
} else {
  createServer(async (request, response) => {
    const { verdict } = await revokd.check(request.headers.authorization);
    response.setHeader('Connection', 'close');
    response.end(JSON.stringify({ verdict, worker: cluster.worker.id, hits: revokd.status().hits }));
  }).listen(0, '127.0.0.1');
}
