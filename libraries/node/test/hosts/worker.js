// A worker for workerd. One client serves all requests.
import { Hono } from 'hono';
import { jwt } from 'hono/jwt';
import { Revokd } from 'revokd';
import { protect } from 'revokd/hono';

const revokd = new Revokd({ url: process.env.NODE_URL, timeoutMs: 10_000 });
const lagging = new Revokd({ url: process.env.NODE_URL, timeoutMs: 10_000, maxLagMs: 2500 });
const app = new Hono().use(protect(revokd, jwt, { secret: process.env.SECRET, alg: 'HS256', verifyOnceMs: 30_000 }));
app.get('/me', (c) => c.json(revokd.status()));
app.get('/lagging', async (c) => (await lagging.allow(c.req.header('authorization')), c.json(lagging.status())));
app.get('/logout', async (c) => c.json(await revokd.revoke(c.req.header('authorization').slice('Bearer '.length))));

export default app;
