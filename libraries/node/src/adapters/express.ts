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

/** One run of the middleware. `isRevoked` does not get the raw token, and the claims may have rounded numbers. */
interface Visit {
  token?: ReturnType<Required<Params>['getToken']>;
  verdict?: Verdict;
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

  const visits = new WeakMap<WithHeaders, Visit>();
  const tokenOf = (request: WithHeaders, visit = visits.get(request) ?? {}): Visit['token'] =>
    (visit.token ??= getToken ? Promise.resolve(getToken(request)) : bearer(request));
  const admit = async (request: WithHeaders, visit = visits.get(request) ?? {}): Promise<string | undefined> => {
    const token = (await tokenOf(request, visit)) ?? '';
    visit.verdict ??= await checkRequest(revokd, request, token);
    if (visit.verdict.verdict === 'unknown') demandInPublic(visit.verdict);
    if (visit.verdict.verdict !== 'active') return undefined; // express-jwt words the refusal
    accept(request, token, proof);
    return token;
  };

  const hook: Params['isRevoked'] = async (request, decoded) => {
    if (isRevoked && (await isRevoked(request, decoded))) return true;
    const token = await admit(request);
    if (token) verified?.put(token, decoded.payload);
    return token === undefined;
  };
  const inner = expressjwt({ ...rest, ...(getToken && { getToken: tokenOf }), isRevoked: hook } as P) as Middleware;

  /** Logs the request in with a token that was verified a moment ago, and reports whether it has. */
  const recall = async (request: WithHeaders): Promise<boolean> => {
    const claims = verified?.get((await tokenOf(request)) ?? '');
    const token = claims === undefined ? undefined : await admit(request);
    if (token) Reflect.set(request, requestProperty, claims);
    return token !== undefined;
  };
  const middleware: Middleware = (request, response, next) => {
    const visit: Visit = {};
    visits.set(request, visit);
    const before: unknown = Reflect.get(request, requestProperty);
    const done = (error?: unknown): void => {
      if (!error && !visit.verdict && Reflect.get(request, requestProperty) !== before) {
        Reflect.set(request, requestProperty, before);
        next(new TypeError('revokd: the middleware does not call isRevoked: give protect expressjwt of express-jwt 8'));
        return;
      }
      // The application's own isRevoked may have thrown it too.
      const verdict = error instanceof UnknownError && (visit.verdict ?? unknown(error.kind, ''));
      if (verdict && !throwUnknown && canAnswer(response)) answer(response, verdict);
      else next(withoutTrace(error));
    };
    if (!verified) return inner(request, response, done);
    return recall(request).then((known) => (known ? next() : inner(request, response, done)), done);
  };
  return Object.assign(middleware, inner) as M; // with `unless`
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
