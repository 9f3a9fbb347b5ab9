import { isObject } from '../protocol.js';
import { Refused } from './refusals.js';
import { attempt } from './revocations.js';
import { Token } from './tokens.js';

const NO_KEY =
  'there is no key to verify the token: only if your own verifier has accepted it, mark it as verified. Or name its ' +
  'ids instead, or replace --no-issuer by --jwt-secret-file, --issuer, --jwks-url or --issuers';

/**
 * Replaces each token that is not marked as verified by its refusal, because a method may carry out the rest of the
 * request. `ifKeyless` has the fields in the header Revokd-Verified-If-Keyless.
 */
export function withoutKey(given: unknown, ifKeyless: readonly string[], tokenField = 'token'): unknown {
  if (!isObject(given)) return given;
  const request = { ...given };
  const lacksMark = (member: string, mark: string, field = member): boolean =>
    !given[mark] && !ifKeyless.includes(field) && attempt(() => Token.ofText(given[member])) instanceof Token;
  const refusal = new Refused('unknown_issuer', NO_KEY, 'token');

  if (lacksMark('token', 'verified', tokenField)) request.token = refusal;
  if (lacksMark('refreshToken', 'refreshTokenVerified')) request.refreshToken = refusal;
  if (Array.isArray(given.keeps)) request.keeps = given.keeps.map((one, i) => withoutKey(one, ifKeyless, `keeps.${i}`));
  return request;
}
