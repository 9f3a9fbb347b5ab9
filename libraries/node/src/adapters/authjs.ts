import type { Client } from '../client.js';
import { isObject, text } from '../protocol.js';
import { sleep } from '../timers.js';
import { RevokedError, WriteError } from '../verdict.js';
import type { Receipt } from '../writes.js';
import { activeToken, checkSession, loginOf, withoutUser, withUser } from './authjs/session.js';
import type { Checks, Token } from './authjs/session.js';
import { needFunction, publicMessage, warn } from './request.js';

export { protectWithAuth } from './authjs/with-auth.js';
export { checkSession };

type Sessions = Pick<Client, 'checkClaims' | 'revokeSession'>;
type Decode = (params: { req?: Request }) => Token | null | Promise<Token | null>;

interface SignIn {
  user: { id?: unknown };
  account?: { type?: string; provider: string; providerAccountId: string | number } | null;
  profile?: Token;
}

/** The part of the configuration of Auth.js or next-auth 4 that the adapter reads. */
interface Config {
  adapter?: unknown;
  providers?: readonly { type?: string }[];
  jwt?: { decode?: Decode };
  session?: { strategy?: string; maxAge?: number };
  callbacks?: {
    signIn?: (params: SignIn) => unknown;
    jwt?: (params: { token: Token; user?: unknown }) => Token | null | Promise<Token | null>;
    session?: (params: { session: unknown; token: Token | null }) => unknown;
  };
  events?: { signOut?: (message: { token?: Token | null }) => unknown };
}

const DEFAULT_MAX_AGE = 30 * 86_400;
const MAX_WAIT_MS = 10_000;
const RANDOM_UUID = /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[\da-f]{4}-[\da-f]{12}$/;

/**
 * Returns the configuration with sessions that can be revoked. Auth.js gives its cookie a new `jti` and `iat` whenever
 * the session is read. So the cookie gets a `sid` and the times of the login, and these are checked.
 *
 * Signing out revokes every copy of the cookie. If that write fails, Auth.js logs the error and only deletes the
 * cookie.
 *
 * Without a database, Auth.js gives a user a new random id at each login. The adapter replaces it with `provider:id`,
 * such as `github:4711`, unless your callbacks set one. Cookies from before you added the adapter still have a random
 * id, which a logout everywhere misses: change the secret once to end them. next-auth 4 keeps the provider's id.
 *
 * The claims that the cookie gains are `sid`, `login_at` and `login_end`.
 */
export function protect<C extends object>(revokd: Sessions, config: C): C {
  const { adapter, session, callbacks, events } = config as Config;
  if ((session?.strategy ?? (adapter ? 'database' : 'jwt')) !== 'jwt') {
    throw new TypeError('revokd: sessions in a database need no revokd: delete their rows');
  }
  const maxAge = session?.maxAge ?? DEFAULT_MAX_AGE;

  // Without a database Auth.js draws a new user id for each OAuth login, so no revocation could name the user.
  const drawn = new WeakMap<object, unknown>();
  const signIn = (params: SignIn): unknown => {
    if (!adapter && hasDrawnId(params)) {
      const id = stableId(params);
      if (id) params.user.id = id;
      else drawn.set(params.user, params.user.id);
    }
    return callbacks?.signIn ? callbacks.signIn(params) : true;
  };

  const own: Required<Config>['callbacks']['jwt'] = (params) => (callbacks?.jwt ? callbacks.jwt(params) : params.token);
  const jwt: typeof own = async (params) => {
    if (params.user) {
      const token = await own(params);
      const at = Math.floor(Date.now() / 1000);
      if (!token) return null;
      const sub = text(token.sub ?? params.token.sub);
      if (!sub || sub === drawn.get(params.user)) {
        throw new TypeError('revokd: the user needs a stable id: return one from profile(), or set token.sub in jwt()');
      }
      return { ...token, sub, sid: crypto.randomUUID(), login_at: at, login_end: at + maxAge };
    }
    const login = loginOf(params.token);
    // Auth.js deletes the cookie after an error. `unavailable` refuses such a request before it gets here.
    const active = await activeToken(revokd, params.token);
    if (!active) return null;
    const token = await own({ ...params, token: { ...active, ...login } });
    return token && { sub: active.sub, ...token, ...login };
  };
  // next-auth 4 does not end the session when `jwt` returns null. It builds one from the cookie, unless this throws.
  const readSession: Required<Config>['callbacks']['session'] = (params) => {
    if (!params.token) throw new RevokedError('the session is revoked or has expired');
    return callbacks?.session ? callbacks.session(params) : params.session;
  };
  const signOut = async (message: { token?: Token | null }): Promise<void> => {
    if (message.token) await revokd.revokeSession(text(loginOf(message.token).sid), { reason: 'logout' });
    await events?.signOut?.(message.token ? { ...message, token: withUser(message.token) } : message);
  };
  const wrapped = { ...callbacks, signIn, jwt, session: readSession };
  return { ...config, ...protectLinking(revokd, config), callbacks: wrapped, events: { ...events, signOut } };
}

/** With a database, a login links its account or passkey to the user of the cookie. Only `decode` sees that cookie. */
function protectLinking(revokd: Checks, { adapter, providers, jwt }: Config): Config {
  if (!adapter || providers?.every(({ type }) => type === 'credentials' || type === 'email')) return {};
  const own = jwt?.decode;
  if (!own) {
    warn(revokd, 'linking', 'a revoked cookie can link another account to its user: give protect jwt: { decode }');
    return {};
  }
  const decode: Decode = async (params) => {
    const token = await own(params);
    if (!token?.sub) return token; // the cookies for state and PKCE
    return (await checkSession(revokd, token)).verdict === 'active' ? token : withoutUser(token);
  };
  return { jwt: { ...jwt, decode } };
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
export function protectGetServerSession<F extends (...args: never[]) => unknown>(revokd: Sessions, own: F): F {
  needFunction('getServerSession', own);
  const replacement = (...args: (object | undefined)[]): unknown => {
    const at = args.length < 2 ? 0 : 2;
    args[at] = protect(revokd, args[at] ?? {});
    return own(...(args as never[]));
  };
  return replacement as unknown as F;
}

/**
 * Takes the result of `getToken`, and returns a response with the status 503 if the session cannot be judged. Call it
 * before Auth.js, which would log the user out.
 */
export async function unavailable(revokd: Checks, token: Token | null, req?: Request): Promise<Response | undefined> {
  const verdict = token && (await checkSession(revokd, token, req));
  return verdict?.verdict === 'unknown' ? new Response(publicMessage(verdict), { status: 503 }) : undefined;
}

/**
 * Takes the result of `getToken`, and logs out the other sessions of its user. Like the client's method, which needs a
 * token that the node can read, it resolves when a new login works.
 */
export async function logoutOtherDevices(revokd: Pick<Client, 'revokeUser'>, token: Token): Promise<Receipt> {
  const keep = [{ session: text(loginOf(token).sid) }];
  const receipt = await revokd.revokeUser(text(token.sub), { keep, reason: 'logout' });
  const missed = receipt.notes.find(({ kind }) => kind.startsWith('void_'));
  if (missed) throw new WriteError(503, 'void', missed.message);
  // The next login gets its time from this clock.
  const waitMs = (receipt.usableAfter?.getTime() ?? 0) - Date.now();
  if (waitMs > MAX_WAIT_MS) throw new WriteError(503, 'next_login', `a new login works only in ${waitMs} ms`);
  if (waitMs > 0) await sleep(waitMs + 2);
  return receipt;
}

/** next-auth 4 keeps the provider's id. */
function hasDrawnId({ user, account }: SignIn): boolean {
  const oauth = account?.type === 'oauth' || account?.type === 'oidc';
  return oauth && String(user.id) !== String(account.providerAccountId);
}

/** Returns `provider:id`, because two providers may give different people the same id. */
function stableId({ account, profile }: SignIn): string | undefined {
  if (!account) return undefined;
  const given = String(account.providerAccountId);
  // Auth.js draws this id too if `profile()` returns none. A UUID that the provider has not sent may be such a one.
  const id = RANDOM_UUID.test(given) && !JSON.stringify(profile ?? {}).includes(given) ? text(profile?.sub) : given;
  return id ? `${account.provider}:${id}` : undefined;
}
