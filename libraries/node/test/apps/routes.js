// The routes of the applications that are built on Express.
import express from 'express';
import { act, open } from './account.js';

const answer = (handler) => (request, response, next) =>
  Promise.resolve(handler(request)).then((body) => response.json(body), next);

export const openRoutes = express.Router().use(express.json());
for (const [name, route] of Object.entries(open))
  openRoutes.post(
    `/${name}`,
    answer(({ body }) => route(body)),
  );

export const privateRoutes = (claimsOf) =>
  express.Router().post(
    '/:name',
    answer((request) => act(request.params.name, claimsOf(request), request, request.body)),
  );
