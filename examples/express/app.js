// An Express application with jsonwebtoken whose logouts count: it asks revokd.
// @ts-check
'use strict';

const express = require('express');
const jwt = require('jsonwebtoken');
const { Revokd } = require('revokd');

const ACCESS = 'super-secret', REFRESH = 'refresh-secret'; // as in the two files that revokd reads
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

/** Whose token it is, if it still counts. @param {string} token @param {string} secret @returns {Promise<number>} */
async function userOf(token, secret) {
  const { id } = /** @type {any} */ (jwt.verify(token, secret));
  await revokd.allow(token); // its errors have the status 401 or 503
  return id;
}

/** The two tokens of this browser or phone: one in the header, the other in the body. @param {express.Request} req */
const session = (req) => [bearer(req), req.body.refresh || refuse(400, 'there is no refresh token')];

app.post('/logout', answer(async (req) => { // also with an access token that has expired
  for (const token of session(req)) await revokd.revoke(token);
}));

app.post('/logout-everywhere', answer(async (req) => {
  await revokd.revokeUser(await userOf(bearer(req), ACCESS));
}));

app.post('/password', answer(async (req) => {
  const id = await userOf(bearer(req), ACCESS);
  const password = req.body.password || refuse(400, 'there is no password');
  await revokd.revokeUser(id, { keep: session(req) }); // first: if this fails, nothing has changed
  users.set(id, { ...users.get(id), password });
  await revokd.revokeUser(id, { keep: session(req) }); // again: for logins with the old password meanwhile
}));

app.delete('/me', answer(async (req) => {
  const id = await userOf(bearer(req), ACCESS);
  await revokd.blockUser(id);
  users.delete(id);
}));

// The rest is as it was, but for userOf in place of jwt.verify.

app.post('/login', answer(async (req) => {
  for (const [id, { name, password }] of users) {
    if (name === req.body.name && password === req.body.password) {
      const refresh = jwt.sign({ id }, REFRESH, { expiresIn: '30d' });
      return { access: jwt.sign({ id }, ACCESS, { expiresIn: '15m' }), refresh };
    }
  }
  refuse(401, 'wrong name or password');
}));

app.post('/refresh', answer(async (req) => {
  const id = await userOf(req.body.refresh, REFRESH);
  return { access: jwt.sign({ id }, ACCESS, { expiresIn: '15m' }) };
}));

app.get('/me', answer(async (req) => ({ user: await userOf(bearer(req), ACCESS) })));

app.use(/** @type {express.ErrorRequestHandler} */ ((error, req, res, next) => {
  res.status(error instanceof jwt.JsonWebTokenError ? 401 : error.status ?? 500).json({ error: error.message });
}));

app.listen(Number(process.env.PORT ?? 3000), '127.0.0.1');
