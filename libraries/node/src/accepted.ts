// The token that an adapter has accepted stays with its request, so that a handler can log out by the request.

import { WriteError } from './verdict.js';
import { tokenOf } from './writes.js';

/** From the global registry, because ESM and CommonJS side by side load this file twice. */
const TOKEN = Symbol.for('revokd.token');

export function accept(request: object, token: string, { replace = true } = {}): void {
  if (replace || !(TOKEN in request)) (request as Record<symbol, string>)[TOKEN] = token;
}

/** Returns the text of a token, or the token that an adapter has accepted for a request. */
export function acceptedToken(tokenOrRequest: unknown): string {
  if (typeof tokenOrRequest !== 'object' || tokenOrRequest === null) return tokenOf('token', tokenOrRequest);
  const token = (tokenOrRequest as Record<symbol, string | undefined>)[TOKEN];
  if (token) return token;
  throw new WriteError(400, 'missing', 'token: want its text, or a request that an adapter of revokd has accepted');
}
