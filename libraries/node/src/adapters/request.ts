// What the adapters share. They tell verdicts apart by name: with ESM and CommonJS side by side, classes exist twice.

import type { ServerResponse } from 'node:http';
import type { Client } from '../client.js';
import { demand, UnknownError, type Verdict } from '../verdict.js';

/** The part of a client that adapters need. */
export type Checks = Pick<Client, 'check'>;

export type Watches = Pick<Client, 'check' | 'onRevoked'>;

export interface WithHeaders {
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
}

export interface UnknownOptions {
  /** Passes an UnknownError to the application's error handler, instead of answering 503. Default: false. */
  throwUnknown?: boolean | undefined;
}

export const UNAVAILABLE = 'the token cannot be judged now';

/** The 503 of the adapters, in the shape that Fastify and NestJS give their errors. */
export const UNAVAILABLE_BODY = JSON.stringify({ statusCode: 503, error: 'Service Unavailable', message: UNAVAILABLE });
export const UNAVAILABLE_HEADERS = { 'Content-Type': 'application/json; charset=utf-8', 'Retry-After': '1' };

export function checkRequest(revokd: Checks, request: WithHeaders, token: string): Promise<Verdict> {
  return revokd.check(token, { after: request.headers['revokd-after'] });
}

/** Like `demand`, for errors whose message a framework shows to the caller. The reason is in the log. */
export function demandInPublic(verdict: Verdict): void {
  if (verdict.verdict === 'unknown') throw new UnknownError(verdict.cause, UNAVAILABLE);
  demand(verdict);
}

/** Whether this is an HTTP response that is still open. Middleware also runs on WebSocket upgrades, with stand-ins. */
export function canAnswer(response: unknown): response is ServerResponse {
  return (response as Partial<ServerResponse> | null | undefined)?.headersSent === false;
}

/** Skips the error handlers, which often turn an unknown error into 500, or into a 401 that logs the user out. */
export function answerUnavailable(response: ServerResponse): void {
  response.writeHead(503, UNAVAILABLE_HEADERS);
  response.end(UNAVAILABLE_BODY);
}
