// What the adapters share. They tell verdicts apart by name: with ESM and CommonJS side by side, classes exist twice.

import type { ServerResponse } from 'node:http';
import type { Client } from '../client.js';
import { ACTIVE, demand, isTransient, UnknownError, type Verdict } from '../verdict.js';
import { expiryOf } from '../verified.js';

const EVICTED =
  'a verifier ignores exp, but the token is rejected because its revocation may have been evicted: give tokens a sid ' +
  'and iat, and renew them within the token lifetime of the node, or renew with a refresh token';

/** Enough for the restart of a node. */
const READY_MS = 5000;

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

/** Returns what the end user reads about a refusal. */
export function publicMessage(verdict: Verdict): string {
  if (verdict.verdict !== 'unknown') return `the token is ${verdict.verdict}`;
  if (isTransient(verdict)) return 'the token cannot be judged now';
  return "Logins cannot be checked or changed. The server's log says why.";
}

/** Returns the response to a refusal, in the shape that Fastify and NestJS give their errors. */
export function refusalOf(verdict: Verdict): { status: number; headers: Record<string, string>; body: string } {
  const [status, error] = verdict.verdict === 'unknown' ? [503, 'Service Unavailable'] : [401, 'Unauthorized'];
  return {
    status,
    headers: { 'Content-Type': 'application/json; charset=utf-8', ...(isTransient(verdict) && { 'Retry-After': '1' }) },
    body: JSON.stringify({ statusCode: status, error, message: publicMessage(verdict) }),
  };
}

/** Logs through the client. An application's own stub of it has no log. */
export function warn(revokd: Partial<Client>, kind: string, message: string): void {
  revokd.warn?.(kind, message);
}

/**
 * Returns the verdict about a token that the application's verifier has accepted. If that was after its `exp`, the
 * verifier was told to, as on a route for renewals. Such a token passes only while a logout would still be held.
 */
export async function checkRequest(revokd: Checks, request: WithHeaders | undefined, token: string): Promise<Verdict> {
  const verdict = await revokd.check(token, { after: request?.headers['revokd-after'] });
  if ('retained' in verdict) return ACTIVE;
  if (verdict.verdict === 'expired' && expiryOf(token) <= Date.now()) warn(revokd, 'ignoreExpiration', EVICTED);
  return verdict;
}

/** Rejects in an outage. The user may read the message, and that of `ready` has the addresses of the nodes. */
export async function demandNode(revokd: Partial<Client>): Promise<void> {
  await revokd.ready?.(READY_MS).catch((cause: unknown) => {
    throw new UnknownError('unanswered', 'the session cannot be judged now', { cause });
  });
}

/** An import that a framework's version lacks must fail at the start, and not as a 401 for each user. */
export function needFunction(name: string, value: unknown): void {
  if (typeof value !== 'function') throw new TypeError(`revokd: ${name} must be a function`);
}

/** Like `demand`, for errors whose message a framework shows to the caller. The reason is in the log. */
export function demandInPublic(verdict: Verdict): void {
  if (verdict.verdict === 'unknown') throw new UnknownError(verdict.cause, publicMessage(verdict));
  demand(verdict);
}

/** Whether this is an HTTP response that is still open. Middleware also runs on WebSocket upgrades, with stand-ins. */
export function canAnswer(response: unknown): response is ServerResponse {
  return (response as Partial<ServerResponse> | null | undefined)?.headersSent === false;
}

/** Skips the error handlers, which often turn an unknown error into 500, or into a 401 that logs the user out. */
export function answer(response: ServerResponse, verdict: Verdict): void {
  const { status, headers, body } = refusalOf(verdict);
  response.writeHead(status, headers);
  response.end(body);
}
