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

/**
 * Returns the proof for a token of a request, unless the request has a further token. One of the two may be a
 * gateway's, which all users share, and a node without a key cannot tell which.
 */
export function proofOf(request: object, token: string, partner?: string): Proof | undefined {
  const all = (request as Accepted)[ALL] ?? [];
  if (!SIGNED.test(token) || all.some((one) => one.token !== token && one.token !== partner)) return undefined;
  return all.find((one) => one.token === token && one.proof.verified)?.proof;
}

/** Takes a token, or a request that an adapter has accepted. */
export function loginOf(tokenOrRequest: unknown, refresh: unknown): Login {
  const request = requestOf(tokenOrRequest);
  const given = refresh ? tokenOf('refreshToken', refresh) : undefined;
  const [token, refreshToken] = request ? tokensOf(request, given) : [tokenOf('token', tokenOrRequest), given];
  const proven = (one?: string, other?: string): true | undefined =>
    request && one && proofOf(request, one, other) ? true : undefined;
  return {
    token,
    verified: statement(tokenOrRequest),
    verifiedIfKeyless: statedIfKeyless(tokenOrRequest) ?? proven(token, refreshToken),
    refreshToken,
    refreshTokenVerified: statement(refresh),
    refreshTokenVerifiedIfKeyless: statedIfKeyless(refresh) ?? proven(refreshToken, token),
  };
}

/** Lets the request's verifier judge the refresh token. It returns nothing if there is nothing to wait for. */
export function verifyRefresh(tokenOrRequest: unknown, login: Login): Promise<unknown> | undefined {
  const { token, refreshToken } = login;
  const stated = login.refreshTokenVerified ?? login.refreshTokenVerifiedIfKeyless;
  const request = requestOf(tokenOrRequest);
  if (!request || !refreshToken || stated || !SIGNED.test(refreshToken)) return undefined;
  const note = (good: boolean): unknown => (login.refreshTokenVerifiedIfKeyless = good || undefined);
  return proofOf(request, token)?.accepts?.(refreshToken).then(note, () => undefined);
}

/** Returns the access token and the refresh token of a request, which may have passed a verifier for each. */
function tokensOf(request: Accepted, given: string | undefined): [string, string | undefined] {
  const all = [...new Set(request[ALL]?.map(({ token }) => token))];
  // The refresh token is the one that the caller names, or else the one that lives longer.
  const rank = (token: string): number => (token === given ? Infinity : Math.min(expiryOf(token), Number.MAX_VALUE));
  const [token, second, third] = all.sort((a, b) => rank(a) - rank(b));
  if (!token) {
    throw new WriteError(400, 'missing', 'token: want its text, or a request that an adapter of revokd has accepted');
  }
  if (!second) return [token, given];
  if (third || (given && given !== second) || !agree(token, second)) throw new WriteError(400, 'conflict', SEVERAL);
  return [token, second];
}

/** Reports whether two tokens are of one user. Otherwise one may be a gateway's, which a logout must spare. */
function agree(...tokens: [string, string]): boolean {
  const [a = {}, b = {}] = tokens.map(claimsOf);
  const [one, other] = [a, b].map((claims) => JSON.stringify(USER_CLAIMS.map((name) => claims[name]).find(Boolean)));
  if (a.iss && b.iss && a.iss !== b.iss) return false;
  return one && other ? one === other : !!a.sid && a.sid === b.sid;
}

function requestOf(tokenOrRequest: unknown): Accepted | undefined {
  const value = unwrap(tokenOrRequest);
  return typeof value === 'object' && value !== null ? value : undefined;
}
