// The token that an adapter has accepted stays with its request, so that a handler can log out by the request.

import { statement, unwrap } from './statement.js';
import { WriteError } from './verdict.js';
import { tokenOf } from './writes.js';

/** From the global registry, because ESM and CommonJS side by side load this file twice. */
const TOKEN = Symbol.for('revokd.token');
const ALL = Symbol.for('revokd.accepted');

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
  [TOKEN]?: string;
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

export function accept(request: object, token: string, proof: Proof, { replace = true } = {}): void {
  const accepted: Accepted = request;
  if (replace || !(TOKEN in request)) accepted[TOKEN] = token;

  // A WebSocket's request may be checked for each message.
  const all = accepted[ALL] ?? [];
  if (all.some((one) => one.token === token && one.proof.verified === proof.verified)) return;
  accepted[ALL] = [...all, { token, proof }];
}

/**
 * Returns the proof for a token of a request, unless the request has a further token. One of the two may be a
 * gateway's, which all users share, and a node without a key cannot tell which. That also holds for a token that is its
 * own `partner`: the further one may be the user's access token, which the logout would miss.
 */
export function proofOf(request: object, token: string, partner?: string): Proof | undefined {
  const all = (request as Accepted)[ALL] ?? [];
  if (!SIGNED.test(token) || all.some((one) => one.token !== token && one.token !== partner)) return undefined;
  return all.find((one) => one.token === token && one.proof.verified)?.proof;
}

/** Takes a token, or a request that an adapter has accepted. */
export function loginOf(tokenOrRequest: unknown, refresh: unknown): Login {
  const request = requestOf(tokenOrRequest);
  const token = request ? request[TOKEN] : tokenOf('token', tokenOrRequest);
  if (!token) {
    throw new WriteError(400, 'missing', 'token: want its text, or a request that an adapter of revokd has accepted');
  }
  const refreshToken = refresh ? tokenOf('refreshToken', refresh) : undefined;
  const proven = (one?: string, other?: string): true | undefined =>
    request && one && proofOf(request, one, other) ? true : undefined;
  return {
    token,
    verified: statement(tokenOrRequest),
    verifiedIfKeyless: statement(tokenOrRequest, 'verifiedIfKeyless') ?? proven(token, refreshToken),
    refreshToken,
    refreshTokenVerified: statement(refresh),
    refreshTokenVerifiedIfKeyless: statement(refresh, 'verifiedIfKeyless') ?? proven(refreshToken, token),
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

function requestOf(tokenOrRequest: unknown): Accepted | undefined {
  const value = unwrap(tokenOrRequest);
  return typeof value === 'object' && value !== null ? value : undefined;
}
