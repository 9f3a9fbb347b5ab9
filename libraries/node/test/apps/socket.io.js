/* eslint no-unused-vars: off */
import express from 'express';
import { expressjwt } from 'express-jwt';
import jwt from 'jsonwebtoken';
import { protect as protectRoutes } from 'revokd/express';
import { Server } from 'socket.io';
import { ready, revokd, SECRET } from './account.js';
import { openRoutes, privateRoutes } from './routes.js';

const guard = protectRoutes(revokd, expressjwt, { secret: SECRET, algorithms: ['HS256'] });
const server = express()
  .use(
    openRoutes,
    guard,
    privateRoutes((request) => request.auth),
  )
  .listen(0, '127.0.0.1');
const io = new Server(server, { connectionStateRecovery: { skipMiddlewares: true } });
io.on('connection', (socket) => {
  socket.on('me', (answer) => answer({ user: socket.data.auth.sub }));
  socket.emit('hello'); // a recovery needs an offset
});
/* guide: socket.io */
ready(server);
