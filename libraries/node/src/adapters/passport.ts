import { accept, type Accepts, isProven } from '../accepted.js';
import type { Client } from '../client.js';
import { refuseOthers } from '../settings.js';
import { stating } from '../statement.js';
import { type OnceOptions, Verified } from '../verified.js';
import { answer, canAnswer, checkRequest, demandInPublic, needFunction, publicMessage, warn } from './request.js';
import type { Checks, UnknownOptions, WithHeaders } from './request.js';

type Done = (error: unknown, user?: unknown, info?: unknown) => void;

/** The options of passport-jwt that the adapter reads. */
interface Options {
  jwtFromRequest(request: WithHeaders): string | null;
  passReqToCallback?: boolean | undefined;
  jsonWebTokenOptions?: { maxAge?: unknown } | undefined;
  secretOrKey?: unknown;
  revokd?: Checks | undefined;
}

/** A strategy as Passport calls it: for each request it makes an heir of the strategy that has these actions. */
interface Running {
  readonly _verifOpts?: object;
  _secretOrKeyProvider: (this: Running, request: WithHeaders, token: string, next: unknown) => unknown;
  success(user: unknown, info: unknown): void;
  fail(info: unknown): void;
  error(error: unknown): void;
}

type Verify = (this: Running, ...args: unknown[]) => unknown;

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
    constructor(options: Options, verify: Verify) {
      const revokd = client ?? options.revokd;
      if (!revokd) throw new TypeError('revokd: pass the client to protect, or to the strategy as the option revokd');
      needFunction("the strategy's callback", verify);
      // Each strategy has a secret of its own, so strategies must not share verified tokens.
      const verified = Verified.for<unknown>(options.jsonWebTokenOptions?.maxAge ? 0 : settings.verifyOnceMs);
      const tokens = new WeakMap<WithHeaders, string>();

      const admit = async (strategy: Running, request: WithHeaders, token: string, claims: unknown): Promise<void> => {
        const done: Done = (error, user, info) => {
          if (error) strategy.error(error);
          else if (user) strategy.success(user, info);
          else strategy.fail(info);
        };
        const verdict = await checkRequest(revokd, request, token);
        // Passport gives a strategy no response, but Express links it to the request.
        const { res } = request as { res?: unknown };
        if (verdict.verdict === 'active') {
          // A subclass that has not asked for the key has verified no signature.
          const accepts = verifierOf(Strategy, options.secretOrKey, strategy._verifOpts);
          accept(request, token, { verified: tokens.get(request) === token, accepts });
          protectLogout(revokd, request, token);
          const result = verify.apply(strategy, options.passReqToCallback ? [request, claims, done] : [claims, done]);
          if (result instanceof Promise) await result; // A thenable, such as a query of Mongoose, would run again.
        } else if (verdict.verdict !== 'unknown') strategy.fail({ message: publicMessage(verdict) });
        else if (!settings.throwUnknown && canAnswer(res)) answer(res, verdict);
        else demandInPublic(verdict);
      };
      super({ ...options, passReqToCallback: true }, function (this: Running, request: WithHeaders, claims: unknown) {
        const token = tokens.get(request) ?? options.jwtFromRequest(request) ?? '';
        verified?.put(token, claims);
        admit(this, request, token, claims).catch(failIn(this));
      } as Verify);

      // Only this step is given the raw token. Calling the application's extractor again could find another.
      const findKey = this._secretOrKeyProvider;
      needFunction("passport-jwt's key provider", findKey);
      this._secretOrKeyProvider = function (request, token, next) {
        tokens.set(request, token);
        const claims = verified?.get(token);
        // passport-jwt handles the rejection of an asynchronous provider.
        if (claims === undefined) return findKey.call(this, request, token, next);
        return admit(this, request, token, claims).catch(failIn(this));
      };
    }
  };
}

/** Passport hands the error to `next`, where a falsy one would let the request in. The words are passport-jwt's. */
function failIn(strategy: Running): (error: unknown) => void {
  return (error) => {
    strategy.error(error || new Error('verify callback failed without providing an error'));
  };
}

/** Returns nothing beside a function for the key, which is the application's, and may wait or have side effects. */
function verifierOf(Strategy: Class, key: unknown, options: object | undefined): Accepts | undefined {
  const { JwtVerifier } = Strategy as { JwtVerifier?: (token: string, key: unknown, how: object, done: Done) => void };
  if (!key || typeof key === 'function' || !JwtVerifier) return undefined;
  const passes = (token: string): boolean => {
    let good = false;
    JwtVerifier(token, key, { ...options, ignoreExpiration: true, maxAge: undefined }, (error) => (good = !error));
    return good;
  };
  // The application may have replaced JwtVerifier. It counts if it answers at once, and minds the signature.
  return (token) => Promise.resolve().then(() => passes(token) && !passes(token.replace(/[^.]+$/, 'AAAA')));
}

type Logout = (options?: unknown, done?: Done) => void;

/** Passport's `req.logout` only forgets the user, so the token would log in again with the next request. */
function protectLogout(revokd: Partial<Client>, request: object, token: string): void {
  const members = request as { logout?: Logout; logOut?: Logout };
  const own = members.logOut;
  if (!own) return;
  const logout: Logout = (first, second) => {
    const [options, done] = typeof first === 'function' ? [{}, first as Done] : [first, second];
    const proven = isProven(request, token) ? token : undefined;
    // The client logs a failure, so one without a callback is not lost.
    const outcome = Promise.allSettled([stating(proven, () => revokd.logout?.(token))]);
    const finish: Done = (error) => void outcome.then(([one]) => done?.(error ?? Reflect.get(one, 'reason')));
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
    demandInPublic(await checkRequest(revokd, undefined, token));
    return claims;
  };
  service.verify = () => {
    const message = 'JwtService.verify cannot wait for a node: use verifyAsync';
    warn(revokd, 'JwtService.verify', message); // guards turn every error into 401
    throw new TypeError(`revokd: ${message}`);
  };
  return service;
}
