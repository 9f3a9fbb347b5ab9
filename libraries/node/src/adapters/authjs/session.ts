// The verdict about a cookie of Auth.js.

import type { Client } from '../../client.js';
import { text } from '../../protocol.js';
import { EXPIRED, type Verdict } from '../../verdict.js';
import { demandInPublic, warn, type WithHeaders } from '../request.js';

export type Token = Record<string, unknown>;

/** The part of a client that the check of a session needs. */
export type Checks = Pick<Client, 'checkClaims'>;

/** From the global registry, because each bundle of Next.js loads this file again. */
const HIDDEN_USER = Symbol.for('revokd.sub');

/** An id that Auth.js may have drawn for one login. */
export const RANDOM_UUID = /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[\da-f]{4}-[\da-f]{12}$/;

const UNREACHABLE =
  'a session from before protect has ended, because a logout could miss it. If you encode session cookies yourself, ' +
  'give them sub, a random sid, and login_at and login_end in Unix seconds';

/** Takes the result of `getToken`, which checks no revocation, and returns the verdict about its session. */
export async function checkSession(revokd: Checks, token: Token, request?: Request | WithHeaders): Promise<Verdict> {
  const { sid, login_at: iat, login_end: exp } = loginOf(token);
  // A session that was renewed without end would outlive its revocation.
  if (!(Number(exp) * 1000 > Date.now())) return EXPIRED;
  const { sub } = withUser(token);
  if (token.login_at === undefined && (!sid || !sub || RANDOM_UUID.test(text(sub)))) {
    warn(revokd, 'session', UNREACHABLE);
    return EXPIRED;
  }
  const headers = request?.headers ?? {};
  const after = isWeb(headers) ? headers.get('Revokd-After') : headers['revokd-after'];
  return revokd.checkClaims({ sub, sid, iat, exp }, { after });
}

/** Returns null for a session that has ended, and throws if it cannot be checked. */
export async function activeToken(revokd: Checks, token: Token | null, request?: Request): Promise<Token | null> {
  if (!token) return null;
  const verdict = await checkSession(revokd, token, request);
  if (verdict.verdict === 'unknown') demandInPublic(verdict);
  return verdict.verdict === 'active' ? withUser(token) : null;
}

/** A cookie from before the adapter counts as a login at its last renewal. */
export function loginOf(token: Token): Token {
  if (token.login_at === undefined) return { sid: token.jti, login_at: token.iat, login_end: token.exp };
  return { sid: token.sid, login_at: token.login_at, login_end: token.login_end };
}

/** To Auth.js such a token is nobody's, but a sign-out can still revoke it. */
export function withoutUser({ sub, ...rest }: Token): Token {
  return { ...rest, [HIDDEN_USER]: sub };
}

export function withUser(token: Token): Token {
  return HIDDEN_USER in token ? { ...token, sub: token[HIDDEN_USER] } : token;
}

function isWeb(headers: Headers | WithHeaders['headers']): headers is Headers {
  return typeof headers.get === 'function';
}
