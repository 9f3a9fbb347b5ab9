/* eslint no-unused-vars: off */
/* global config, guard, getToken */
import { Auth } from '@auth/core';
import Credentials from '@auth/core/providers/credentials';
import { serve } from '@hono/node-server';
import { logoutOtherDevices } from 'revokd/authjs';
import { ready, revokd, SECRET } from './account.js';

const providers = [Credentials({ credentials: { user: {} }, authorize: ({ user }) => ({ id: user, name: user }) })];
/* guide: authjs */

async function handle(request) {
  const refusal = await guard(request);
  if (refusal) return refusal;
  if (!request.url.endsWith('/password')) return Auth(request, { ...config, trustHost: true, basePath: '/auth' });
  const token = await getToken({ req: request, secret: SECRET });
  return logoutOtherDevices(revokd, token).then(
    (receipt) => Response.json(receipt),
    (error) => new Response(error.message, { status: error.status }),
  );
}
ready(serve({ fetch: handle, port: 0, hostname: '127.0.0.1' }));
