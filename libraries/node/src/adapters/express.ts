import { accept, type Accepts } from '../accepted.js';
import { unknown, UnknownError, type Verdict } from '../verdict.js';
import { type OnceOptions, Verified } from '../verified.js';
import { answer, canAnswer, checkRequest, demandInPublic } from './request.js';
import type { Checks, UnknownOptions, WithHeaders } from './request.js';

type Middleware = (request: WithHeaders, response: unknown, next: (error?: unknown) => unknown) => unknown;

/** The options of express-jwt that the adapter reads. */
interface Params {
  getToken?: (request: WithHeaders) => string | undefined | Promise<string | undefined>;
  isRevoked?: (request: WithHeaders, token: { payload: unknown }) => boolean | Promise<boolean>;
  requestProperty?: string;
  maxAge?: unknown;
  secret?: unknown;
}

/** Returns `expressjwt(params)`, which also refuses revoked tokens, and answers 503 if a token cannot be checked. */
export function protect<P extends object, M>(
  revokd: Checks,
  expressjwt: (params: P) => M,
  params: NoInfer<P> & OnceOptions & UnknownOptions,
): M {
  const { verifyOnceMs, throwUnknown, ...rest } = params;
  const { getToken, isRevoked, requestProperty = 'auth', maxAge, secret } = params as Params;
  const verified = Verified.for<unknown>(maxAge ? 0 : verifyOnceMs);
  if (verified && (isRevoked || /[.[]/.test(requestProperty))) {
    throw new TypeError('revokd: verifyOnceMs goes neither with isRevoked nor with a nested requestProperty');
  }

  const accepts: Accepts = async (token) => {
    const hooks = { getToken: () => token, isRevoked: undefined, onExpired: undefined, requestProperty: 'auth' };
    const verify = expressjwt({ ...rest, ...hooks, ignoreExpiration: true, maxAge: undefined } as P) as Middleware;
    const standIn = { headers: {} };
    return !(await new Promise((next) => verify(standIn, {}, next))) && 'auth' in standIn;
  };
  // A function for the key is the application's, and may wait or have side effects.
  const proof = { verified: true, accepts: typeof secret === 'function' ? undefined : accepts };

  // Each run has hooks of its own, because one request may have several runs at once.
  const middleware: Middleware = (request, response, next) => {
    let found: ReturnType<Required<Params>['getToken']>;
    let verdict: Verdict | undefined;
    // `isRevoked` does not get the raw token, and the claims may have rounded numbers.
    const tokenOf = (): typeof found => (found ??= getToken ? Promise.resolve(getToken(request)) : bearer(request));
    const admit = async (): Promise<string | undefined> => {
      const token = (await tokenOf()) ?? '';
      verdict ??= await checkRequest(revokd, request, token);
      if (verdict.verdict === 'unknown') demandInPublic(verdict);
      if (verdict.verdict !== 'active') return undefined; // express-jwt words the refusal
      accept(request, token, proof);
      return token;
    };
    const hook: Params['isRevoked'] = async (_, decoded) => {
      if (isRevoked && (await isRevoked(request, decoded))) return true;
      const token = await admit();
      if (token) verified?.put(token, decoded.payload);
      return token === undefined;
    };
    const inner = expressjwt({ ...rest, ...(getToken && { getToken: tokenOf }), isRevoked: hook } as P) as Middleware;

    /** Logs the request in with a token that was verified a moment ago, and reports whether it has. */
    const recall = async (): Promise<boolean> => {
      const claims = verified?.get((await tokenOf()) ?? '');
      return claims !== undefined && !!(await admit()) && Reflect.set(request, requestProperty, claims);
    };
    const before: unknown = Reflect.get(request, requestProperty);
    const done = (error?: unknown): void => {
      if (!error && !verdict && Reflect.get(request, requestProperty) !== before) {
        Reflect.set(request, requestProperty, before);
        next(new TypeError('revokd: the middleware does not call isRevoked: give protect expressjwt of express-jwt 8'));
        return;
      }
      // The application's own isRevoked may have thrown it too.
      const outage = error instanceof UnknownError && (verdict ?? unknown(error.kind, ''));
      if (outage && !throwUnknown && canAnswer(response)) answer(response, outage);
      else next(withoutTrace(error));
    };
    if (!verified) return inner(request, response, done);
    return recall().then((known) => (known ? next() : inner(request, response, done)), done);
  };
  return Object.assign(middleware, expressjwt(rest as P)); // with `unless`
}

/** Express logs the stack of each error that no handler takes, and a revoked token is no fault of the program. */
function withoutTrace(error: unknown): unknown {
  const refusal = error as (Error & { code?: unknown }) | undefined;
  if (refusal?.code === 'revoked_token') refusal.stack = `${refusal.name}: ${refusal.message}`;
  return error;
}

/** Reads the header as express-jwt does. */
function bearer({ headers }: WithHeaders): string | undefined {
  const value = headers.Authorization ?? headers.authorization;
  return typeof value === 'string' && /^bearer /i.test(value) ? value.slice(7) : undefined;
}
