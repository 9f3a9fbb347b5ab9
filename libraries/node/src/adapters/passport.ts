import { accept } from '../accepted.js';
import type { Client } from '../client.js';
import { refuseOthers } from '../settings.js';
import { type OnceOptions, Verified } from '../verified.js';
import { answerUnavailable, canAnswer, checkRequest, demandInPublic, unlessExpiryIgnored, warn } from './request.js';
import type { Checks, UnknownOptions, WithHeaders } from './request.js';

type Done = (error: unknown, user?: unknown, info?: unknown) => void;

/** The options of passport-jwt that the adapter reads. */
interface Options {
  jwtFromRequest(request: WithHeaders): string | null;
  passReqToCallback?: boolean | undefined;
  revokd?: Checks | undefined;
}

/** A strategy as Passport calls it: for each request it makes an heir of the strategy that has these actions. */
interface Running {
  authenticate(request: WithHeaders, options?: unknown): void;
  success(user: unknown, info: unknown): void;
  fail(info: unknown): void;
  error(error: unknown): void;
}

type Verify = (...args: unknown[]) => unknown;

type Class = new (...args: never[]) => object;

type Settings = OnceOptions & UnknownOptions;

/** passport-jwt declares two constructors, with and without passReqToCallback. Both get the option `revokd`. */
type Injected<S> = S extends { new (a: infer A, b: infer B): infer I; new (c: infer C, d: infer D): unknown }
  ? (new (options: A & { revokd: Checks }, verify: B) => I) & (new (options: C & { revokd: Checks }, verify: D) => I)
  : never;

/**
 * Takes the class Strategy of passport-jwt, and returns one that also refuses revoked tokens. Its callback, or
 * `validate` in NestJS, runs only for active tokens, and in each request.
 */
export function protect<S extends Class>(revokd: Checks, Strategy: S, settings?: Settings): S;
/** For dependency injection, where the class exists before the client. The client is the strategy's option `revokd`. */
export function protect<S extends Class>(Strategy: S, settings?: Settings): Injected<S>;
export function protect(first: Checks | Class, second?: Class | Settings, third?: Settings): unknown {
  if (typeof first === 'function') return extend(undefined, first, second as Settings | undefined);
  return extend(first, second as Class, third);
}

function extend(client: Checks | undefined, Strategy: Class, settings: Settings = {}): Class {
  refuseOthers(settings, ['verifyOnceMs', 'throwUnknown']);
  const Base = Strategy as unknown as new (options: Options, verify: Verify) => Running;

  return class extends Base {
    /** Answers for a token that was verified a moment ago. It reports whether the request has one. */
    private readonly revokdRecall: (request: WithHeaders, done: Done) => boolean;

    constructor(options: Options, verify: Verify) {
      const revokd = client ?? options.revokd;
      if (!revokd) throw new TypeError('revokd: pass the client to protect, or to the strategy as the option revokd');
      // Each strategy has a secret of its own, so strategies must not share verified tokens.
      const verified = Verified.for<unknown>(settings.verifyOnceMs);
      const tokenOf = (request: WithHeaders): string => options.jwtFromRequest(request) ?? '';
      const admit = (request: WithHeaders, token: string, claims: unknown, done: Done): void => {
        checkRequest(revokd, request, token)
          .then((verdict) => {
            if (verdict.verdict === 'active') {
              accept(request, token);
              protectLogout(revokd, request, token);
              return options.passReqToCallback ? verify(request, claims, done) : verify(claims, done);
            }
            // Passport gives a strategy no response, but Express links it to the request.
            const { res } = request as { res?: unknown };
            if (verdict.verdict !== 'unknown') done(null, false, { message: `the token is ${verdict.verdict}` });
            else if (!settings.throwUnknown && canAnswer(res)) answerUnavailable(res, verdict);
            else demandInPublic(verdict);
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
  };
}

type Logout = (options?: unknown, done?: Done) => void;

/** Passport's `req.logout` only forgets the user, so the token would log in again with the next request. */
function protectLogout(revokd: Partial<Client>, request: object, token: string): void {
  const members = request as { logout?: Logout; logOut?: Logout };
  const own = members.logOut;
  if (!own) return;
  const logout: Logout = (options, done) => {
    if (typeof options === 'function') {
      logout({}, options as Done);
      return;
    }
    // The client logs a failure, so one without a callback is not lost.
    const failure = Promise.resolve(revokd.logout?.(token)).then(
      () => undefined,
      (error: unknown) => error,
    );
    const finish: Done = (error) => void failure.then((failed) => done?.(error ?? failed));
    own.call(request, options, done && finish);
  };
  members.logout = members.logOut = logout;
}

interface JwtService {
  verify(token: string, options?: never): unknown;
  verifyAsync(token: string, options?: never): Promise<unknown>;
}

/** Changes a JwtService of NestJS: `verifyAsync` refuses revoked tokens, and `verify`, which cannot wait, throws. */
export function protectJwtService<S extends JwtService>(revokd: Checks, service: S): S {
  const verify = service.verifyAsync.bind(service);
  service.verifyAsync = async (token, options) => {
    const claims = await verify(token, options);
    demandInPublic(unlessExpiryIgnored(revokd, await revokd.check(token), token));
    return claims;
  };
  service.verify = () => {
    const message = 'JwtService.verify cannot wait for a node: use verifyAsync';
    warn(revokd, 'JwtService.verify', message); // guards turn every error into 401
    throw new TypeError(`revokd: ${message}`);
  };
  return service;
}
