import { accept } from '../accepted.js';
import { unknown, UnknownError, type Verdict } from '../verdict.js';
import { type OnceOptions, Verified } from '../verified.js';
import { answerUnavailable, canAnswer, checkRequest, demandInPublic } from './request.js';
import type { Checks, UnknownOptions, WithHeaders } from './request.js';

type Middleware = (request: WithHeaders, response: unknown, next: (error?: unknown) => void) => unknown;

/** The options of express-jwt that the adapter reads. */
interface Params {
  getToken?: (request: WithHeaders) => string | undefined | Promise<string | undefined>;
  isRevoked?: (request: WithHeaders, token: { payload: unknown }) => boolean | Promise<boolean>;
  requestProperty?: string;
}

/** Returns `expressjwt(params)`, which also refuses revoked tokens, and answers 503 if a token cannot be checked. */
export function protect<P extends object, M>(
  revokd: Checks,
  expressjwt: (params: P) => M,
  params: NoInfer<P> & OnceOptions & UnknownOptions,
): M {
  const { verifyOnceMs, throwUnknown, ...rest } = params;
  const { getToken, isRevoked, requestProperty = 'auth' } = params as Params;
  const verified = Verified.for<unknown>(verifyOnceMs);
  if (verified && (isRevoked || /[.[]/.test(requestProperty))) {
    throw new TypeError('revokd: verifyOnceMs goes neither with isRevoked nor with a nested requestProperty');
  }
  // The hook does not get the token's text, and the claims alone may have rounded numbers.
  const found = new WeakMap<WithHeaders, string | undefined>();
  const find = async (request: WithHeaders): Promise<string | undefined> => {
    const token = await getToken?.(request);
    found.set(request, token);
    return token;
  };

  const unknowns = new WeakMap<WithHeaders, Verdict>();
  const fail = (request: WithHeaders, verdict: Verdict): void => {
    unknowns.set(request, verdict);
    demandInPublic(verdict);
  };

  const hook: Params['isRevoked'] = async (request, decoded) => {
    if (isRevoked && (await isRevoked(request, decoded))) return true;
    // Express gives each request a shape of its own, so each of its members is slow to read.
    const plain = { headers: request.headers };
    const token = (getToken ? found.get(request) : bearer(plain)) ?? '';
    const verdict = await checkRequest(revokd, plain, token);
    if (verdict.verdict === 'unknown') fail(request, verdict);
    if (verdict.verdict !== 'active') return true;
    accept(request, token);
    verified?.put(token, decoded.payload);
    return false;
  };
  const inner = expressjwt({ ...rest, ...(getToken && { getToken: find }), isRevoked: hook } as P) as Middleware;

  const recall = async (request: WithHeaders): Promise<unknown> => {
    const token = (getToken ? await getToken(request) : bearer(request)) ?? '';
    const claims = verified?.get(token);
    if (claims === undefined) return undefined;
    const verdict = await checkRequest(revokd, request, token);
    if (verdict.verdict === 'unknown') fail(request, verdict);
    if (verdict.verdict !== 'active') return undefined; // express-jwt words the refusal
    accept(request, token);
    return claims;
  };
  const middleware: Middleware = (request, response, next) => {
    const done = (error?: unknown): void => {
      // The application's own isRevoked may have thrown it too.
      const verdict = error instanceof UnknownError && (unknowns.get(request) ?? unknown(error.kind, ''));
      if (verdict && !throwUnknown && canAnswer(response)) answerUnavailable(response, verdict);
      else next(withoutTrace(error));
    };
    if (!verified) return inner(request, response, done);
    return recall(request).then((claims) => {
      if (claims === undefined) return inner(request, response, done);
      (request as unknown as Record<string, unknown>)[requestProperty] = claims;
      next();
      return undefined;
    }, done);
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
