/* eslint no-unused-vars: off */
import express from 'express';
import { ready, revokd, SECRET } from './account.js';
import { openRoutes, privateRoutes } from './routes.js';

const app = express();
/* guide: express */
app.use(
  openRoutes,
  privateRoutes((request) => request.auth),
);
ready(app.listen(0, '127.0.0.1'));
