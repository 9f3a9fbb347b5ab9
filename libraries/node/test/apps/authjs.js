/* eslint no-unused-vars: off */
/* global config, handleAuth */
import { getToken } from '@auth/core/jwt';
import Credentials from '@auth/core/providers/credentials';
import { serve } from '@hono/node-server';
import { changePassword, protectGetToken, unavailable } from 'revokd/authjs';
import { ready, revokd, SECRET } from './account.js';

const providers = [Credentials({ credentials: { user: {} }, authorize: ({ user }) => ({ id: user, name: user }) })];
/* guide: authjs */
Object.assign(config, { trustHost: true, basePath: '/auth' });

async function handle(request) {
  // Auth.js does not hand Revokd-After on.
  const token = request.headers.get('revokd-after') && (await getToken({ req: request, secret: SECRET }));
  const refusal = token && (await unavailable(revokd, token, request));
  if (refusal) return refusal;
  if (!request.url.endsWith('/password')) return handleAuth(request);
  const session = await protectGetToken(revokd, getToken)({ req: request, secret: SECRET });
  return Response.json(await changePassword(revokd, session, () => {}));
}
const answer = (request) => handle(request).catch((error) => new Response(error.message, { status: error.status }));
ready(serve({ fetch: answer, port: 0, hostname: '127.0.0.1' }));
