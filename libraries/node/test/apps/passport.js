/* eslint no-unused-vars: off */
import express from 'express';
import passport from 'passport';
import { ready, revokd, SECRET } from './account.js';
import { openRoutes, privateRoutes } from './routes.js';

const app = express().use(openRoutes);
/* guide: passport */
app.use(privateRoutes((request) => request.user));
ready(app.listen(0, '127.0.0.1'));
