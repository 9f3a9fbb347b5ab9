// A Fastify application whose verifiers have names of its own. verifiers.test.js runs it as a minified bundle.
import { randomUUID } from 'node:crypto';
import fastifyJwt from '@fastify/jwt';
import fastify from 'fastify';
import { Revokd } from 'revokd';
import { protect } from 'revokd/fastify';

async function main() {
  const revokd = new Revokd({ timeoutMs: 60_000 });
  const app = fastify();
  const secret = process.env.SECRET;

  // The application's own members take the same arguments as a verifier, and stand next to one.
  const calls = [];
  const own = function (what, done) {
    calls.push(what);
    done(null, what);
  };
  app.decorateRequest('before', own);
  await app.register(fastifyJwt, { secret, namespace: 'a', jwtVerify: 'first', jwtDecode: 'read' });
  await app.register(fastifyJwt, { secret, namespace: 'b', jwtVerify: 'second' });
  app.decorateRequest('after', own);
  await app.register(fastifyJwt, { secret, namespace: 'c' });
  app.addHook('onRequest', protect(revokd, { required: false }));
  app.get('/own', (request, reply) => void request.after('own', (_, what) => reply.send(what)));
  app.get('/:verifier', (request) => request[request.params.verifier]());

  const token = app.jwt.a.sign({ sub: 'ann', sid: randomUUID() }, { expiresIn: '1h' });
  const headers = { authorization: `Bearer ${token}` };
  const urls = ['/first', '/second', '/cJwtVerify', '/read', '/own'];
  const statuses = () => Promise.all(urls.map(async (url) => (await app.inject({ url, headers })).statusCode));
  const before = await statuses();
  await revokd.logout(token);
  console.log(JSON.stringify({ before, after: await statuses(), calls }));
}
void main();
