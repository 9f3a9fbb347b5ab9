// What the adapters share. They tell verdicts apart by name: with ESM and CommonJS side by side, classes exist twice.

import type { Client } from '../client.js';
import { demand, UnknownError, type Verdict } from '../verdict.js';

/** The part of a client that adapters need. */
export type Checks = Pick<Client, 'check'>;

export type Watches = Pick<Client, 'check' | 'onRevoked'>;

export interface WithHeaders {
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
}

export const UNAVAILABLE = 'the token cannot be judged now';

export function checkRequest(revokd: Checks, request: WithHeaders, token: string): Promise<Verdict> {
  return revokd.check(token, { after: request.headers['revokd-after'] });
}

/** Like `demand`, for errors whose message a framework shows to the caller. The reason is in the log. */
export function demandInPublic(verdict: Verdict): void {
  if (verdict.verdict === 'unknown') throw new UnknownError(verdict.cause, UNAVAILABLE);
  demand(verdict);
}
