// An Express application with jsonwebtoken whose logouts count: it asks revokd.
// @ts-check
'use strict';

const { randomUUID } = require('node:crypto');
const express = require('express');
const jwt = require('jsonwebtoken');
const { Revokd, verified } = require('revokd');

const ACCESS = 'super-secret', REFRESH = 'refresh-secret'; // revokd needs neither
const users = new Map([[1, { name: 'ann', password: 'tulip' }], [2, { name: 'bob', password: 'daisy' }]]); // your table

const app = express();
app.use(express.json(), (req, res, next) => { req.body ??= {}; next(); }); // Express 5 leaves it undefined

/**
 * Express 4 does not wait for async handlers.
 * @param {(req: express.Request) => Promise<object | void>} handler @returns {express.RequestHandler}
 */
const answer = (handler) => (req, res, next) => handler(req).then((body) => res.json(body ?? {}), next);

/** @param {number} status @param {string} message @returns {never} */
const refuse = (status, message) => { throw Object.assign(new Error(message), { status }); };

/** @param {express.Request} req */
const bearer = (req) => (req.headers.authorization ?? '').replace('Bearer ', '');

// What revokd adds begins here.

const revokd = new Revokd(); // asks the nodes of REVOKD_URL

/** Whose token it is, if it still counts. @param {string} token @returns {Promise<number>} */
async function userOf(token) {
  const { id } = /** @type {any} */ (jwt.verify(token, ACCESS));
  await revokd.allow(token); // its errors have the status 401 or 503
  return id;
}

/** The tokens of a session. @param {number} id @param {{ sid: string }} next */
const tokens = (id, next) => ({
  access: jwt.sign({ id, sid: next.sid }, ACCESS, { expiresIn: '15m' }),
  refresh: jwt.sign({ id, ...next }, REFRESH, { expiresIn: '30d' }),
});

app.post('/refresh', answer(async (req) => { // a refresh token that comes back later ends its session
  const { id } = /** @type {any} */ (jwt.verify(req.body.refresh, REFRESH));
  return tokens(id, await revokd.rotate(verified(req.body.refresh)));
}));

app.post('/logout', answer(async (req) => { // also with an access token that has expired
  try {
    jwt.verify(bearer(req), ACCESS, { ignoreExpiration: true });
  } catch {
    refuse(400, 'the request has no valid token');
  }
  await revokd.logout(verified(bearer(req)));
}));

app.post('/logout-everywhere', answer(async (req) => {
  await userOf(bearer(req));
  await revokd.logoutEverywhere(verified(bearer(req)));
}));

app.post('/password', answer(async (req) => { // a real application also verifies the current password first
  const id = await userOf(bearer(req));
  const password = req.body.password || refuse(400, 'there is no password');
  await revokd.changePassword(verified(bearer(req)), () => users.set(id, { ...users.get(id), password }));
}));

app.delete('/me', answer(async (req) => {
  const id = await userOf(bearer(req));
  await revokd.blockUser(id);
  users.delete(id);
}));

// The rest is as it was, but for a login's sid and second read of the password, userOf for jwt.verify, and SIGTERM.

app.post('/login', answer(async (req) => {
  for (const [id, { name, password }] of users) {
    if (name !== req.body.name || password !== req.body.password) continue;
    const signed = tokens(id, { sid: randomUUID() });
    if (users.get(id)?.password === password) return signed; // unless it has changed during this login
  }
  refuse(401, 'wrong name or password');
}));

app.get('/me', answer(async (req) => ({ user: await userOf(bearer(req)) })));

app.use(/** @type {express.ErrorRequestHandler} */ ((error, req, res, next) => {
  res.status(error instanceof jwt.JsonWebTokenError ? 401 : error.status ?? 500).json({ error: error.message });
}));

const server = app.listen(Number(process.env.PORT ?? 3000), '127.0.0.1');
process.once('SIGTERM', async () => {
  await new Promise((done) => { server.close(done); setTimeout(done, 5000); });
  await revokd.close(); // or logouts would wait
  process.exit();
});
