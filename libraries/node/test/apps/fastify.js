/* eslint no-unused-vars: off */
import fastify from 'fastify';
import { act, open, ready, revokd, SECRET } from './account.js';

const app = fastify();
/* guide: fastify */
for (const [name, route] of Object.entries(open)) app.post(`/${name}`, async ({ body }) => route(body));
app.post('/:name', async (request) => act(request.params.name, request.user, request, request.body));
await app.listen({ port: 0, host: '127.0.0.1' });
ready(app.server);
