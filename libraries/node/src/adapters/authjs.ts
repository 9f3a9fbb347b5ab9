import type { Client } from '../client.js';
import { isObject, text } from '../protocol.js';
import { RevokedError } from '../verdict.js';
import { type Logger, own, protectLogger } from './authjs/logger.js';
import { activeToken, checkSession, loginOf, withoutUser, withUser } from './authjs/session.js';
import type { Checks, Token } from './authjs/session.js';
import { type Provider, type SignIn, UserIds } from './authjs/user-ids.js';
import { demandNode, needFunction, publicMessage } from './request.js';

export { changePassword, logoutOtherDevices } from './authjs/logouts.js';
export { protectWithAuth } from './authjs/with-auth.js';
export { checkSession };

type Sessions = Pick<Client, 'checkClaims' | 'revokeSession'>;
type Decode = (params: { req?: Request }) => Token | null | Promise<Token | null>;

/** The part of the configuration of Auth.js or next-auth 4 that the adapter reads. */
interface Config {
  adapter?: unknown;
  providers?: readonly Provider[];
  logger?: Logger;
  jwt?: { decode?: Decode };
  session?: { strategy?: string; maxAge?: number };
  callbacks?: {
    signIn?: (params: SignIn) => unknown;
    jwt?: (params: { token: Token; user?: object }) => Token | null | undefined | Promise<Token | null | undefined>;
  };
  events?: { signOut?: (message: { token?: Token | null }) => unknown };
}

const DEFAULT_MAX_AGE = 30 * 86_400;

/**
 * Returns the configuration with sessions that can be revoked. Auth.js gives its cookie a new `jti` and `iat` whenever
 * the session is read. So the cookie gets a `sid` and the times of the login, and these are checked.
 *
 * Signing out revokes every copy of the cookie. If that fails, or if a session cannot be checked, the call of Auth.js
 * rejects with an error that has a `status`, and the cookie stays. This needs the `logger` of the result. Catch that
 * error where your framework does not, as in Express 4, or it ends the process.
 *
 * Without a database, Auth.js gives a user a new random id at each login. The adapter replaces it with `provider:id`,
 * such as `github:4711`, unless your callbacks set one. next-auth 4 keeps the provider's id. A login without a stable
 * id fails. A cookie from before you added the adapter ends if its `sub` is a UUID, which may be such a random id.
 *
 * The claims that the cookie gains are `sid`, `login_at` and `login_end`.
 */
export function protect<C extends object>(revokd: Sessions, config: C): C {
  const { adapter, providers, session, callbacks, events, logger } = config as Config;
  if ((session?.strategy ?? (adapter ? 'database' : 'jwt')) !== 'jwt') {
    throw new TypeError('revokd: sessions in a database need no revokd: delete their rows');
  }
  const maxAge = session?.maxAge ?? DEFAULT_MAX_AGE;
  const linking = protectLinking(revokd, config);
  const ids = new UserIds(Boolean(adapter));

  const signIn = async (params: SignIn): Promise<unknown> => {
    ids.settle(params);
    const allowed = callbacks?.signIn ? await callbacks.signIn(params) : true;
    // Auth.js takes a cookie that cannot be checked for none, and would give the account to a new user for good.
    if (allowed && linking.jwt && !linksNothing(params.account ?? {})) await own(demandNode(revokd));
    return allowed;
  };

  type Jwt = Required<Required<Config>['callbacks']>['jwt'];
  const theirs: Jwt = (params) => (callbacks?.jwt ? callbacks.jwt(params) : params.token);
  const jwt: Jwt = async (params) => {
    if (params.user) {
      const token = await theirs(params);
      const at = Math.floor(Date.now() / 1000);
      if (!token) return token;
      const sub = ids.demand(params.user, token.sub ?? params.token.sub);
      return { ...token, sub, sid: crypto.randomUUID(), login_at: at, login_end: at + maxAge };
    }
    const login = loginOf(params.token);
    const active = await own(activeToken(revokd, params.token));
    const token = active && (await theirs({ ...params, token: { ...active, ...login } }));
    if (token) return { sub: active.sub, ...token, ...login };
    // next-auth 4 would go on with a session that has no token.
    if (token !== null) throw new TypeError('revokd: jwt() must return a token, or null to end the session');
    return own(Promise.reject(new RevokedError('the session is revoked or has expired')));
  };

  const signOut = async (message: { token?: Token | null }): Promise<void> => {
    const sid = message.token && text(loginOf(message.token).sid); // A cookie without one is not accepted.
    if (sid) await own(revokd.revokeSession(sid, { reason: 'logout' }));
    await events?.signOut?.(message.token ? { ...message, token: withUser(message.token) } : message);
  };

  return {
    ...config,
    ...linking,
    ...(providers && { providers: providers.map((one) => ids.watch(one)) }),
    callbacks: { ...callbacks, signIn, jwt },
    events: { ...events, signOut },
    logger: protectLogger(logger),
  };
}

/** With a database, a login links its account or passkey to the user of the cookie. Only `decode` sees that cookie. */
function protectLinking(revokd: Checks, { adapter, providers, jwt }: Config): Config {
  if (!adapter || providers?.every((one) => linksNothing(typeof one === 'function' ? one({}) : one))) return {};
  const theirs = jwt?.decode;
  if (!theirs) {
    throw new TypeError(
      'revokd: with an adapter, a revoked cookie could link another account to its user: import decode from ' +
        'next-auth/jwt or @auth/core/jwt, and give protect jwt: { decode }',
    );
  }
  const decode: Decode = async (params) => {
    const token = await theirs(params);
    if (!token?.sub) return token; // the cookies for state and PKCE
    return (await checkSession(revokd, token)).verdict === 'active' ? token : withoutUser(token);
  };
  return { jwt: { ...jwt, decode } };
}

function linksNothing({ type }: { type?: string }): boolean {
  return type === 'credentials' || type === 'email';
}

/** Returns a replacement for `getToken` or `decode`: null for a revoked session, and UnknownError in an outage. */
export function protectGetToken<F extends (params: never) => unknown>(revokd: Checks, getToken: F): F {
  needFunction('getToken', getToken);
  const replacement = async (params: { req?: Request }): Promise<unknown> => {
    const token = await getToken(params as never);
    // With `raw` the result is the cookie's text, which nobody has verified.
    return isObject(token) ? activeToken(revokd, token, params.req) : token;
  };
  return replacement as unknown as F;
}

/** Returns a replacement for `getServerSession` of next-auth 4, which checks the session whatever options it gets. */
export function protectGetServerSession<F extends (...args: never[]) => unknown>(revokd: Sessions, get: F): F {
  needFunction('getServerSession', get);
  const replacement = (...args: (object | undefined)[]): unknown => {
    const at = args.length < 2 ? 0 : 2;
    args[at] = protect(revokd, { ...args[at], providers: [] }); // It drops them anyway.
    return get(...(args as never[]));
  };
  return replacement as unknown as F;
}

/**
 * Takes the result of `getToken`, and returns a response with the status 503 if the session cannot be judged. It suits
 * a middleware in a host that answers 500 to every error, and reads the request's Revokd-After, which Auth.js hides.
 */
export async function unavailable(revokd: Checks, token: Token | null, req?: Request): Promise<Response | undefined> {
  const verdict = token && (await checkSession(revokd, token, req));
  return verdict?.verdict === 'unknown' ? new Response(publicMessage(verdict), { status: 503 }) : undefined;
}
