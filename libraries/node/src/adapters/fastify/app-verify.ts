// Puts the check into `app.jwt.verify`.

import { AsyncLocalStorage } from 'node:async_hooks';
import { type Accepts, hasAccepted } from '../../accepted.js';
import { checkRequest, type Checks, warn } from '../request.js';
import { callBack, type Callback, doom, enforce, type Jwt, type Visit } from './visit.js';

const CANNOT_WAIT = 'jwt.verify cannot wait for a node: use await verify(revokd, app.jwt, token) of revokd/fastify';

/** `app.jwt.verify` gets no request. */
export const current = new AsyncLocalStorage<Visit>();

/** Each `verify` as it was before the check was put into it. */
const originals = new WeakMap<object, Jwt['verify']>();

export function verifierOf(jwt: Jwt | undefined): Accepts {
  return async (token) => {
    const verify = jwt && originals.get(jwt);
    if (!verify || !hasStaticKey(verify)) return false;
    // In @fastify/jwt 8 the options of a call replace those of the plugin. Later versions ignore an undefined maxAge.
    const maxAge = jwt.options.verify?.maxAge ? 2 ** 32 : undefined;
    return !!(await verify(token, { ...jwt.options.verify, ignoreExpiration: true, maxAge }));
  };
}

/** @fastify/jwt does not tell whose a renamed verifier is, so a namespace counts only if it accepts both tokens. */
export function verifierBeside(token: string, jwts: ReadonlyMap<string, Jwt> | undefined): Accepts {
  return async (other) => {
    const both = [...(jwts?.values() ?? [])].map(verifierOf).map(async (is) => (await is(token)) && is(other));
    return (await Promise.allSettled(both)).some((one) => one.status === 'fulfilled' && one.value);
  };
}

/**
 * Is `app.jwt.verify(token, options)`, and then rejects as `allow` does. It needs no request, and does not change one.
 * In an outage the running request gets 503, even if you catch the error.
 */
export async function verify<T = unknown>(
  revokd: Checks,
  jwt: { verify(token: string): unknown },
  token: string,
  options?: object,
): Promise<T> {
  const original = originals.get(jwt) ?? (jwt as Jwt).verify;
  return admit({ ...visitOf(revokd), revokd }, token, original(token, options)) as Promise<T>;
}

export function protectJwt(revokd: Checks, jwt: Jwt): void {
  if (originals.has(jwt)) return;
  const original = jwt.verify;
  originals.set(jwt, original);
  jwt.verify = (raw, ...rest) => {
    const [token, visit] = [String(raw), visitOf(revokd)];
    const callback = rest.find((one) => typeof one === 'function') as Callback | undefined;
    const result = original(raw, ...rest.filter((one) => one !== callback));
    // Only with a key function does the caller expect to wait. Otherwise a callback runs at once.
    if (result instanceof Promise) {
      const admitted = admit(visit, token, result);
      if (callback) callBack(visit.reply, admitted, callback);
      return callback ? undefined : admitted;
    }
    if (hasAccepted(visit.request, token)) return callback ? callback(null, result) : result;

    // Handlers take every error for a bad token, and may then log out without it.
    const error = new TypeError(`revokd: ${CANNOT_WAIT}`);
    warn(revokd, 'jwt.verify', CANNOT_WAIT);
    if (visit.reply) doom(visit.reply, error);
    throw error;
  };
}

/** The messages of a WebSocket inherit the store from a request that has ended. */
function visitOf(revokd: Checks): Visit {
  const store = current.getStore();
  return store?.reply?.sent === false ? store : { revokd, request: { headers: {} } };
}

async function admit(visit: Visit, token: string, result: unknown): Promise<unknown> {
  const claims = await result;
  await enforce(visit, await checkRequest(visit.revokd, visit.request, token));
  return claims;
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
