import { checkRequest, type Checks, demandInPublic, type WithHeaders } from './request.js';

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- as in the types of passport-jwt
type Claims = any;

type Done = (error: unknown, user?: unknown, info?: unknown) => void;

/** The options of passport-jwt that the adapter reads. */
interface Options {
  jwtFromRequest(request: never): string | null;
  passReqToCallback?: boolean | undefined;
}

/** Returns `new Strategy(options, verify)` of passport-jwt. `verify` runs only for active tokens. */
export function protect<O extends Options, S>(
  revokd: Checks,
  Strategy: new (options: never, verify: never) => S,
  options: O,
  verify: O extends { passReqToCallback: true }
    ? (request: never, claims: Claims, done: Done) => unknown
    : (claims: Claims, done: Done) => unknown,
): S {
  const next = verify as (...args: unknown[]) => unknown;
  const checked = (request: WithHeaders, claims: unknown, done: Done): void => {
    checkRequest(revokd, request, options.jwtFromRequest(request as never) ?? '')
      .then((verdict) => {
        if (verdict.verdict === 'unknown') demandInPublic(verdict);
        if (verdict.verdict === 'active')
          return options.passReqToCallback ? next(request, claims, done) : next(claims, done);
        done(null, false, { message: `the token is ${verdict.verdict}` });
        return undefined;
      })
      .catch(done);
  };
  return new Strategy({ ...options, passReqToCallback: true } as never, checked as never);
}

/** For `validate` of a strategy in NestJS. It rejects with an error that has the status 401 or 503. */
export async function allowRequest<R extends WithHeaders>(
  revokd: Checks,
  request: R,
  jwtFromRequest: (request: R) => string | null,
): Promise<void> {
  demandInPublic(await checkRequest(revokd, request, jwtFromRequest(request) ?? ''));
}
