import type { Client } from '../client.js';
import { sleep } from '../clock.js';
import { text } from '../protocol.js';
import { UnknownError, type Verdict, WriteError } from '../verdict.js';
import type { Receipt } from '../writes.js';
import { UNAVAILABLE } from './request.js';

type Token = Record<string, unknown>;

/** The part of the configuration of Auth.js that the adapter reads. */
interface Config {
  adapter?: unknown;
  session?: { strategy?: string; maxAge?: number };
  callbacks?: { jwt?: (params: { token: Token; user?: unknown }) => Token | null | Promise<Token | null> };
  events?: { signOut?: (message: { token?: Token | null }) => unknown };
}

const DEFAULT_MAX_AGE = 30 * 86_400;
const MAX_WAIT_MS = 10_000;

/**
 * Returns the configuration with sessions that can be revoked. Auth.js gives its cookie a new `jti` and `iat` whenever
 * the session is read. So the cookie gets a `sid` and the times of the login, and these are checked.
 */
export function protect<C extends object>(revokd: Pick<Client, 'checkClaims' | 'revokeSession'>, config: C): C {
  const { adapter, session, callbacks, events } = config as Config;
  if ((session?.strategy ?? (adapter ? 'database' : 'jwt')) !== 'jwt') {
    throw new TypeError('revokd: sessions in a database need no revokd: delete their rows');
  }
  const maxAge = session?.maxAge ?? DEFAULT_MAX_AGE;

  const own: Required<Config>['callbacks']['jwt'] = (params) => (callbacks?.jwt ? callbacks.jwt(params) : params.token);
  const jwt: typeof own = async (params) => {
    if (params.user) {
      const token = await own(params);
      const at = Math.floor(Date.now() / 1000);
      if (token && !text(token.sub ?? params.token.sub))
        throw new TypeError('revokd: the token of Auth.js needs a sub');
      return (
        token && { sub: params.token.sub, ...token, sid: crypto.randomUUID(), login_at: at, login_end: at + maxAge }
      );
    }
    const login = loginOf(params.token);
    const verdict = await judge(revokd, params.token, undefined);
    // Auth.js deletes the cookie after an error. `unavailable` refuses such a request before it gets here.
    if (verdict.verdict === 'unknown') throw new UnknownError(verdict.cause, verdict.message);
    if (verdict.verdict !== 'active') return null;
    const token = await own({ ...params, token: { ...params.token, ...login } });
    return token && { sub: params.token.sub, ...token, ...login };
  };
  const signOut = async (message: { token?: Token | null }): Promise<void> => {
    if (message.token) await revokd.revokeSession(text(loginOf(message.token).sid), { reason: 'logout' });
    await events?.signOut?.(message);
  };
  return { ...config, callbacks: { ...callbacks, jwt }, events: { ...events, signOut } };
}

/**
 * Takes the result of `getToken`, and returns a response with the status 503 if the session cannot be judged. Call it
 * before Auth.js, which would log the user out.
 */
export async function unavailable(
  revokd: Pick<Client, 'checkClaims'>,
  token: Token | null,
  request?: Request,
): Promise<Response | undefined> {
  const verdict = token && (await judge(revokd, token, request?.headers.get('Revokd-After')));
  return verdict?.verdict === 'unknown' ? new Response(UNAVAILABLE, { status: 503 }) : undefined;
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

/** A cookie from before the adapter counts as a login at its last renewal. */
function loginOf(token: Token): Token {
  if (token.login_at === undefined) return { sid: token.jti, login_at: token.iat, login_end: token.exp };
  return { sid: token.sid, login_at: token.login_at, login_end: token.login_end };
}

async function judge(
  revokd: Pick<Client, 'checkClaims'>,
  token: Token,
  after: string | null | undefined,
): Promise<Verdict> {
  const { sid, login_at: iat, login_end: exp } = loginOf(token);
  // A session that was renewed without end would outlive its revocation.
  if (!(Number(exp) * 1000 > Date.now())) return { verdict: 'expired' };
  return revokd.checkClaims({ sub: token.sub, sid, iat, exp }, { after });
}
