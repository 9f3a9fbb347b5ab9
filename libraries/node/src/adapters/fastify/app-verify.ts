// Puts the check into `app.jwt.verify`.

import { AsyncLocalStorage } from 'node:async_hooks';
import { type Accepts, hasAccepted } from '../../accepted.js';
import { checkRequest, type Checks, warn } from '../request.js';
import { callBack, type Callback, enforce, type Jwt, type Visit } from './visit.js';

const CANNOT_WAIT = 'jwt.verify cannot wait for a node: use await request.jwtVerify({ extractToken: () => token })';

/** `app.jwt.verify` gets no request. */
export const current = new AsyncLocalStorage<Visit>();

const verifiers = new WeakMap<Jwt, Accepts>();

/** Returns the verifier as it was before the check was put into it. */
export function verifierOf(jwt: Jwt | undefined): Accepts | undefined {
  return jwt && verifiers.get(jwt);
}

/** @fastify/jwt does not tell whose a renamed verifier is, so a namespace counts only if it accepts both tokens. */
export function verifierBeside(token: string, jwts: ReadonlyMap<string, Jwt> | undefined): Accepts {
  return async (other) => {
    const both = [...(jwts?.values() ?? [])].map(verifierOf).map(async (is) => (await is?.(token)) && is?.(other));
    return (await Promise.allSettled(both)).some((one) => one.status === 'fulfilled' && one.value);
  };
}

export function protectJwt(revokd: Checks, jwt: Jwt): void {
  if (verifiers.has(jwt)) return;
  const { verify } = jwt;
  // In @fastify/jwt 8 the options of a call replace those of the plugin. Later versions ignore an undefined maxAge.
  const maxAge = jwt.options.verify?.maxAge ? 2 ** 32 : undefined;
  const lenient = { ...jwt.options.verify, ignoreExpiration: true, maxAge };
  verifiers.set(jwt, async (token) => hasStaticKey(verify) && !!(await verify(token, lenient)));
  jwt.verify = (raw, ...rest) => {
    const token = String(raw);
    // The messages of a WebSocket inherit the store from a request that has ended.
    const store = current.getStore();
    const visit: Visit = store?.reply?.sent === false ? store : { revokd, request: { headers: {} } };
    const admit = async (result: unknown): Promise<unknown> => {
      const claims = await result;
      await enforce(visit, await checkRequest(visit.revokd, visit.request, token));
      return claims;
    };
    const checked = (callback: Callback): Callback => (error, claims) => {
      if (error) callback(error);
      else callBack(visit.reply, admit(claims), callback);
    };
    const result = verify(raw, ...rest.map((one) => (typeof one === 'function' ? checked(one as Callback) : one)));
    if (rest.some((one) => typeof one === 'function')) return result;

    if (result instanceof Promise) return admit(result); // as with a key function
    if (hasAccepted(visit.request, token)) return result;
    warn(revokd, 'jwt.verify', CANNOT_WAIT); // handlers turn every error into 401
    throw new TypeError(`revokd: ${CANNOT_WAIT}`);
  };
}

/**
 * A function for the key is the application's, and may wait or have side effects. @fastify/jwt hides it, but with one
 * its verifier rejects a text that is no token, instead of throwing, and does not call the function.
 */
function hasStaticKey(verify: Jwt['verify']): boolean {
  try {
    Promise.resolve(verify('no token')).catch(() => undefined);
    return false;
  } catch {
    return true;
  }
}
