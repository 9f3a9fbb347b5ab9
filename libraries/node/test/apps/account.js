// The login of all applications. The tests put the code of the guide in the place of each comment that names it.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import jwt from 'jsonwebtoken';
/* guide: client */

/* global revokd, verified */
/* eslint no-unused-vars: off */

const client = revokd;
export { client as revokd };
export const { SECRET, REFRESH_SECRET } = process.env;

const issue = (claims, secret) => jwt.sign(claims, secret, { expiresIn: '1h', jwtid: randomUUID() });

/** The routes that need no token. */
export const open = {
  login({ user }) {
    const sid = randomUUID();
    return { access: issue({ sub: user, sid }, SECRET), refresh: issue({ sub: user, sid }, REFRESH_SECRET) };
  },
  async refresh({ refresh }) {
    const claims = jwt.verify(refresh, REFRESH_SECRET);
    await revokd.allowNow(verified(refresh));
    return { access: issue({ sub: claims.sub, sid: claims.sid }, SECRET), refresh };
  },
  async rotate({ refresh }) {
    const { sub } = jwt.verify(refresh, REFRESH_SECRET);
    const next = await revokd.rotate(verified(refresh), { graceMs: 30_000 });
    return { access: issue({ sub, sid: next.sid }, SECRET), refresh: issue({ sub, ...next }, REFRESH_SECRET) };
  },
};

const save = () => sleep(1);

const actions = {
  me: ({ id }) => ({ user: id }),
  logout: async ({ request, refresh: refreshToken }) => revokd.logout(request, { refreshToken }),
  sid: async ({ sid }) => revokd.revokeSession(sid),
  everywhere: async ({ request }) => revokd.logoutEverywhere(request),
  reset: async ({ id }) => revokd.resetPassword(id, save),
  password: async ({ request, refresh: refreshToken }) => revokd.changePassword(request, save, { refreshToken }),
  block: async ({ other: id }) => revokd.blockUser(id),
  unblock: async ({ other: id }) => revokd.unblockUser(id),
};

function verifyRefresh(refresh) {
  let refreshToken;
  /* guide: verify-refresh */
  return refreshToken;
}

/** The routes behind the protection. With `verify` they verify the refresh token, instead of leaving it to the node. */
export function act(name, { sub, sid }, request, body) {
  const refresh = body?.verify ? verifyRefresh(body.refresh) : body?.refresh;
  return actions[name]({ ...body, refresh, id: sub, sid, request });
}

export function ready(server) {
  server.keepAliveTimeout = 0; // or it may close a connection just when a test uses it
  const tell = () => console.log(server.address().port);
  if (server.listening) tell();
  else server.once('listening', tell);
}
