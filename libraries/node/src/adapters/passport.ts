import { accept } from '../accepted.js';
import { refuseOthers } from '../settings.js';
import { type OnceOptions, Verified } from '../verified.js';
import { checkRequest, type Checks, demandInPublic, type WithHeaders } from './request.js';

type Done = (error: unknown, user?: unknown, info?: unknown) => void;

/** The options of passport-jwt that the adapter reads. */
interface Options {
  jwtFromRequest(request: WithHeaders): string | null;
  passReqToCallback?: boolean | undefined;
}

/** A strategy as Passport calls it: for each request it makes an heir of the strategy that has these actions. */
interface Running {
  authenticate(request: WithHeaders, options?: unknown): void;
  success(user: unknown, info: unknown): void;
  fail(info: unknown): void;
  error(error: unknown): void;
}

type Verify = (...args: unknown[]) => unknown;

/**
 * Takes the class Strategy of passport-jwt, and returns one that also refuses revoked tokens. Its callback, or
 * `validate` in NestJS, runs only for active tokens, and in each request.
 */
export function protect<S extends new (...args: never[]) => object>(
  revokd: Checks,
  Strategy: S,
  once: OnceOptions = {},
): S {
  refuseOthers(once, ['verifyOnceMs']);
  const Base = Strategy as unknown as new (options: Options, verify: Verify) => Running;

  return class extends Base {
    /** Answers for a token that was verified a moment ago. It reports whether the request has one. */
    private readonly revokdRecall: (request: WithHeaders, done: Done) => boolean;

    constructor(options: Options, verify: Verify) {
      // Each strategy has a secret of its own, so strategies must not share verified tokens.
      const verified = Verified.for<unknown>(once.verifyOnceMs);
      const tokenOf = (request: WithHeaders): string => options.jwtFromRequest(request) ?? '';
      const admit = (request: WithHeaders, token: string, claims: unknown, done: Done): void => {
        checkRequest(revokd, request, token)
          .then((verdict) => {
            if (verdict.verdict === 'unknown') demandInPublic(verdict);
            if (verdict.verdict === 'active') {
              accept(request, token);
              return options.passReqToCallback ? verify(request, claims, done) : verify(claims, done);
            }
            done(null, false, { message: `the token is ${verdict.verdict}` });
            return undefined;
          })
          .catch(done);
      };
      const afterVerifier = (request: WithHeaders, claims: unknown, done: Done): void => {
        const token = tokenOf(request);
        verified?.put(token, claims);
        admit(request, token, claims, done);
      };
      super({ ...options, passReqToCallback: true }, afterVerifier as Verify);
      this.revokdRecall = (request, done) => {
        const token = verified ? tokenOf(request) : '';
        const claims = verified?.get(token);
        if (claims !== undefined) admit(request, token, claims, done);
        return claims !== undefined;
      };
    }

    override authenticate(request: WithHeaders, options?: unknown): void {
      const known = this.revokdRecall(request, (error, user, info) => {
        if (error) this.error(error);
        else if (user) this.success(user, info);
        else this.fail(info);
      });
      if (!known) super.authenticate(request, options);
    }
  } as unknown as S;
}
