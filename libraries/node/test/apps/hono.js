/* eslint no-unused-vars: off */
import { serve } from '@hono/node-server';
import { Hono } from 'hono';
import { act, open, ready, revokd, SECRET } from './account.js';

const app = new Hono();
app.onError((error, c) => error.getResponse?.() ?? c.text(error.message, error.status ?? 500));
for (const [name, route] of Object.entries(open)) {
  app.post(`/${name}`, async (c) => c.json(await route(await c.req.json())));
}
/* guide: hono */
app.post('/:name', async (c) =>
  c.json(await act(c.req.param('name'), c.get('jwtPayload'), c, await c.req.json())),
);
ready(serve({ fetch: app.fetch, port: 0, hostname: '127.0.0.1' }));
