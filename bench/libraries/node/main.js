// An Express application, with revokd and with a denylist in Redis. bench/scenario_requests.go explains the arguments.
import { createSecretKey } from 'node:crypto';
import express from 'express';
import { expressjwt } from 'express-jwt';
import { createClient } from 'redis';
import { Revokd } from 'revokd';
import { protect } from 'revokd/express';

// With a string as the secret, jsonwebtoken takes so long that the kind of revocation hardly shows.
const params = { secret: createSecretKey(Buffer.from(process.env.JWT_SECRET)), algorithms: ['HS256'] };

async function guardFor(url) {
  if (!url.startsWith('redis:')) return protect(new Revokd({ url, timeoutMs: 30_000 }), expressjwt, params);
  const denylist = await createClient({ url }).connect();
  return expressjwt({ ...params, isRevoked: async (_, { payload }) => (await denylist.exists(payload.jti)) > 0 });
}

for (const argument of process.argv.slice(2)) {
  const [port, url] = argument.split('=');
  const app = express().use(await guardFor(url));
  app.get('/me', (request, response) => response.json({ user: request.auth.sub }));
  app.listen(Number(port), '127.0.0.1').keepAliveTimeout = 0;
}
