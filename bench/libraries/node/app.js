// One Express application with four kinds of revocation. It prints its port.
import { createSecretKey } from 'node:crypto';
import express from 'express';
import { expressjwt } from 'express-jwt';
import { createClient } from 'redis';
import { Revokd } from 'revokd';
import { protect } from 'revokd/express';

// With a string as the secret, jsonwebtoken takes so long that the kind of revocation hardly shows.
const params = { secret: createSecretKey(Buffer.from(process.env.SECRET)), algorithms: ['HS256'] };
const guards = {
  none: () => expressjwt(params),
  revokd: () => protect(new Revokd({ timeoutMs: 30_000 }), expressjwt, params),
  once: () => protect(new Revokd({ timeoutMs: 30_000 }), expressjwt, { ...params, verifyOnceMs: 30_000 }),
  async redis() {
    const redis = await createClient({ url: process.env.REDIS_URL }).connect();
    return expressjwt({ ...params, isRevoked: async (_, { payload }) => !!(await redis.get(`denied:${payload.jti}`)) });
  },
};

const app = express().use(await guards[process.argv[2]]());
app.get('/me', (request, response) => response.json({ user: request.auth.sub }));
const server = app.listen(0, '127.0.0.1', () => console.log(server.address().port));
server.keepAliveTimeout = 0;
