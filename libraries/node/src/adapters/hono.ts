import { type Context, Hono, type MiddlewareHandler } from 'hono';
import { getCookie, getSignedCookie } from 'hono/cookie';
import { HTTPException } from 'hono/http-exception';
import { decode } from 'hono/jwt';
import { accept, type Accepts } from '../accepted.js';
import { type OnceOptions, Verified } from '../verified.js';
import { checkRequest, type Checks, needFunction, publicMessage } from './request.js';

/** The options of `jwt` and `jwk` that say where the token is. */
interface Place {
  headerName?: string;
  cookie?: string | { key: string; secret?: string; prefixOptions?: 'host' | 'secure' };
}

type Keys = Partial<Record<'secret' | 'keys' | 'jwks_uri', unknown>>;

/** Returns `jwt(options)` or `jwk(options)` of Hono, which also refuses revoked tokens. */
export function protect<O extends object>(
  revokd: Checks,
  jwt: (options: O) => MiddlewareHandler,
  options: NoInfer<O> & OnceOptions,
): MiddlewareHandler {
  const { verifyOnceMs, ...place }: Place & OnceOptions = options;
  const verify = jwt(place as O);
  const verified = Verified.for<unknown>(verifyOnceMs);

  const { secret, keys, jwks_uri: uri, verification } = options as Keys & { verification?: object };
  // A function is the application's, and may wait or have side effects. `jwk` would fetch a URI again.
  const hasStaticKey = secret ? typeof secret !== 'function' : Array.isArray(keys) && !uri;
  const accepts: Accepts = async (token) => {
    const lenient = jwt({ ...place, headerName: undefined, verification: { ...verification, exp: false } } as O);
    const app = new Hono().use(lenient).get('/', (c) => c.body(null, c.get('jwtPayload') ? 204 : 401));
    return (await app.request('/', { headers: { Authorization: `Bearer ${token}` } })).status === 204;
  };
  const admit = async (c: Context, token: string, claims: unknown): Promise<void> => {
    if (claims !== undefined && place.headerName && !hasClaims(token, claims)) {
      throw new TypeError('revokd: this Hono ignores headerName and has verified another token: upgrade Hono');
    }
    await allow(revokd, token, c);
    accept(c, token, { verified: claims !== undefined, accepts: hasStaticKey ? accepts : undefined });
  };

  return async (c, next) => {
    const token = await tokenOf(c, place);
    // The key has the whole header, so that a scheme which Hono refuses is never remembered.
    const key = c.req.header(place.headerName || 'Authorization') || token;
    const known = verified?.get(key);
    if (known !== undefined) {
      await admit(c, token, known);
      c.set('jwtPayload', known);
      return next();
    }
    const before: unknown = c.get('jwtPayload');
    return verify(c, async () => {
      const claims: unknown = c.get('jwtPayload');
      c.set('jwtPayload', before); // a route with an optional login goes on after a refusal
      // `jwk` with allow_anon also goes on without a token.
      if (token || claims !== before) await admit(c, token, claims === before ? undefined : claims);
      c.set('jwtPayload', claims);
      if (claims !== before) verified?.put(key, claims);
      await next();
    });
  };
}

/** Returns a replacement for `verify` or `verifyWithJwks` of Hono, which also refuses revoked tokens. */
export function protectVerify<A extends unknown[], T>(
  revokd: Checks,
  verify: (token: string, ...rest: A) => Promise<T>,
): (token: string, ...rest: A) => Promise<T> {
  needFunction('verify', verify);
  return async (token, ...rest) => {
    const claims = await verify(token, ...rest);
    await allow(revokd, token);
    return claims;
  };
}

function hasClaims(token: string, claims: unknown): boolean {
  try {
    return JSON.stringify(decode(token).payload) === JSON.stringify(claims);
  } catch {
    return false;
  }
}

/** Rejects unless the token is active. */
async function allow(revokd: Checks, token: string, c?: Context): Promise<void> {
  const verdict = await checkRequest(revokd, { headers: { 'revokd-after': c?.req.header('Revokd-After') } }, token);
  if (verdict.verdict === 'active') return;
  const message = publicMessage(verdict);
  if (verdict.verdict === 'unknown') throw new HTTPException(503, { message });
  const headers = { 'WWW-Authenticate': `Bearer error="invalid_token",error_description="${message}"` };
  throw new HTTPException(401, { message, res: new Response('Unauthorized', { status: 401, headers }) });
}

/** Hono does not hand the token's text on, so this looks where Hono does: in the header, and else in the cookie. */
async function tokenOf(c: Context, { headerName, cookie }: Place): Promise<string> {
  const header = c.req.header(headerName || 'Authorization');
  if (header) return /^\S+\s+(\S+)$/.exec(header)?.[1] ?? '';
  if (!cookie) return '';
  if (typeof cookie === 'string') return getCookie(c, cookie) ?? '';
  const { key, secret, prefixOptions } = cookie;
  if (!secret) return getCookie(c, key, prefixOptions) ?? '';
  return (await getSignedCookie(c, secret, key, prefixOptions)) || '';
}
