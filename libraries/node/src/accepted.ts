// The token that an adapter has accepted stays with its request, so that a handler can log out by the request.

import { claimsOf } from './protocol.js';
import { statedIfKeyless, statement, unwrap } from './statement.js';
import { WriteError } from './verdict.js';
import { expiryOf } from './verified.js';
import { tokenOf } from './writes.js';

/** From the global registry, because ESM and CommonJS side by side load this file twice. */
const ALL = Symbol.for('revokd.accepted');

/** The usual claims with the user, in the node's order. */
const USER_CLAIMS = ['sub', 'user_id', 'userId', 'uid', '_id', 'id', 'username', 'email'];

const SEVERAL =
  "the adapters have accepted tokens that may not be of one login: pass the user's in place of the request, as " +
  'verified(access), { refreshToken: verified(refresh) }';

/** Some options make a verifier accept a token that has no signature. */
export const SIGNED = /^[\w+/=-]+\.[\w+/=-]+\.[\w+/=-]+$/;

/** Reports whether the framework's verifier accepts another token, which may have expired. It has no side effects. */
export type Accepts = (token: string) => Promise<boolean>;

interface Proof {
  /** The framework's verifier has accepted exactly this text. */
  readonly verified: boolean;
  readonly accepts?: Accepts | undefined;
}

interface Accepted {
  readonly headers?: { readonly authorization?: string };
  [ALL]?: readonly { readonly token: string; readonly proof: Proof }[];
}

/** The tokens of a logout, as members of its request. */
export interface Login {
  readonly token: string;
  readonly verified: true | undefined;
  readonly verifiedIfKeyless: true | undefined;
  readonly refreshToken: string | undefined;
  readonly refreshTokenVerified: true | undefined;
  refreshTokenVerifiedIfKeyless: true | undefined;
}

export function accept(request: object, token: string, proof: Proof): void {
  const accepted: Accepted = request;
  // A WebSocket's request may be checked for each message.
  const all = accepted[ALL] ?? [];
  if (all.some((one) => one.token === token && one.proof.verified === proof.verified)) return;
  accepted[ALL] = [...all, { token, proof }];
}

export function hasAccepted(request: object, token: string): boolean {
  return (request as Accepted)[ALL]?.some((one) => one.token === token) ?? false;
}

/** Reports whether a verifier has accepted this token and no other, which might be a gateway's that all users share. */
export function isProven(request: Accepted, token: string): boolean {
  return !!proofOf(request, token) && (request[ALL] ?? []).every((one) => one.token === token);
}

function proofOf(request: Accepted = {}, token = ''): Proof | undefined {
  return request[ALL]?.find((one) => one.token === token && one.proof.verified && SIGNED.test(token))?.proof;
}

/** Takes a token, or a request that an adapter has accepted. With `spared` the logout is to leave these tokens. */
export function loginOf(tokenOrRequest: unknown, refresh: unknown, spared: boolean): Login {
  const request = requestOf(tokenOrRequest);
  const given = refresh ? tokenOf('refreshToken', refresh) : undefined;
  const [token, refreshToken] = request ? tokensOf(request, given, spared) : [tokenOf('token', tokenOrRequest), given];
  return {
    token,
    verified: statement(tokenOrRequest),
    verifiedIfKeyless: statedIfKeyless(tokenOrRequest) ?? (proofOf(request, token) && true),
    refreshToken,
    refreshTokenVerified: statement(refresh),
    refreshTokenVerifiedIfKeyless: statedIfKeyless(refresh) ?? (proofOf(request, refreshToken) && true),
  };
}

/** Lets the request's verifier judge the refresh token. It returns nothing if there is nothing to wait for. */
export function verifyRefresh(tokenOrRequest: unknown, login: Login): Promise<unknown> | undefined {
  const { token, refreshToken } = login;
  const stated = login.refreshTokenVerified ?? login.refreshTokenVerifiedIfKeyless;
  if (!refreshToken || stated || !SIGNED.test(refreshToken)) return undefined;
  const note = (good: boolean): unknown => (login.refreshTokenVerifiedIfKeyless = good || undefined);
  return proofOf(requestOf(tokenOrRequest), token)?.accepts?.(refreshToken).then(note, () => undefined);
}

/** Returns the access token and the refresh token of a request, which may have passed a verifier for each. */
function tokensOf(request: Accepted, given: string | undefined, spared: boolean): [string, string | undefined] {
  const all = [...new Set(request[ALL]?.map(({ token }) => token))];
  // The refresh token is the one that the caller names, or else that is not in the header, or else that lives longer.
  const life = (token: string): number => (request.headers?.authorization?.endsWith(token) ? 0 : expiryOf(token));
  const rank = (token: string): number => (token === given ? Infinity : Math.min(life(token), Number.MAX_VALUE));
  const [token, second, third] = all.sort((a, b) => rank(a) - rank(b));
  if (!token) {
    throw new WriteError(400, 'missing', 'token: want its text, or a request that an adapter of revokd has accepted');
  }
  if (!second) return [token, given];

  const [a = {}, b = {}] = [token, second].map(claimsOf);
  const [user, other] = [a, b].map((claims) => USER_CLAIMS.map((name) => idIn(claims[name])).find(Boolean));
  const otherIssuer = !!a.iss && !!b.iss && a.iss !== b.iss;
  const sid = idIn(a.sid) === idIn(b.sid) ? idIn(a.sid) : '';
  const named = second === given;
  // The session covers the second token, whose key the node may lack. A short id counts only for one user.
  if (!third && !named && sid && !otherIssuer && (user === other || sid.length >= 32)) return [token, given];
  // A token of another user or issuer may be a gateway's. One that nobody has named may be that of a mailed link.
  const agree = named ? !user || !other || user === other : !spared && !!user && user === other;
  if (third || (given && !named) || !(sid || (agree && !otherIssuer))) throw new WriteError(400, 'conflict', SEVERAL);
  return [token, second];
}

/** An id may be a number in one token and text in another. */
function idIn(claim: unknown): string {
  return typeof claim === 'string' ? claim : claim ? JSON.stringify(claim) : '';
}

function requestOf(tokenOrRequest: unknown): Accepted | undefined {
  const value = unwrap(tokenOrRequest);
  return typeof value === 'object' && value !== null ? value : undefined;
}
