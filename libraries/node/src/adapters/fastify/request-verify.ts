// Puts the check into `request.jwtVerify`, under each name that @fastify/jwt has given it.

import { accept, isAccepted } from '../../accepted.js';
import { type Checks, checkRequest, unlessExpiryIgnored } from '../request.js';
import { enforce, type Jwt, jwtsOf, type Request, type Visit, type WholeReply } from './visit.js';

type Options = { readonly verify?: unknown } | undefined;
type Callback = (error: Error | null, user?: unknown) => void;
type Verify = (this: Request, options?: Options | Callback, callback?: Callback) => unknown;
type Decode = (this: Request, options: object) => Promise<{ input: string; signature: string }>;

export const visits = new WeakMap<Request, Visit>();

const originals = new WeakMap<object, Verify>();

/** Each Fastify plugin has a prototype for its requests, which inherits from that of its parent. */
export function protectRequests(revokd: Checks, request: object): void {
  const prototype = Reflect.getPrototypeOf(request);
  if (!prototype) return;
  const members = Object.entries(Object.getOwnPropertyDescriptors(prototype));
  members.forEach(([name, member], i) => {
    const verify: unknown = member.value;
    if (typeof verify !== 'function' || originals.has(verify)) return;
    // A namespace can rename the members, and a minifier the functions. The decoder is always added first.
    const [before = '', decode] = members[i - 1] ?? [];
    const named = /jwtVerify$/i.test(name) && before === name.replace(/Verify$/, 'Decode');
    if (!named && !/^requestVerify\d*$/.test(verify.name)) return;
    Reflect.set(prototype, name, withCheck(revokd, name, verify as Verify, decode?.value as Decode));
  });
  protectRequests(revokd, prototype);
}

/** Is `request.jwtVerify()` without the check. */
export function verifySignature(request: Request): Promise<unknown> {
  const verify = originals.get(Reflect.get(request, 'jwtVerify'));
  return verify ? call(verify, request, undefined) : request.jwtVerify();
}

function withCheck(revokd: Checks, name: string, verify: Verify, decode: Decode): Verify {
  const tokenOf = async (request: Request, place: unknown): Promise<string> => {
    const jwt = request.server.jwt as Partial<Jwt>;
    if (name === 'jwtVerify' && jwt.lookupToken) return jwt.lookupToken(request, place);
    const { input, signature } = await decode.call(request, { verify: place, decode: { complete: true } });
    return `${input}.${signature}`;
  };
  const run = async (request: Request, options: Options): Promise<unknown> => {
    const visit = visits.get(request) ?? { revokd, request };
    const before = usersOf(request);
    const user = await call(verify, request, options);
    const after = usersOf(request);
    Object.assign(request, before); // a route with an optional login goes on after a refusal
    const token = await tokenOf(request, options?.verify ?? options);
    const verdict = await checkRequest(visit.revokd, request, token);
    await enforce(visit, unlessExpiryIgnored(visit.revokd, verdict, token));
    Object.assign(request, after);
    if (!isAccepted(request)) accept(request, token);
    return user;
  };
  const checked: Verify = function (options, callback) {
    if (typeof options === 'function') return checked.call(this, undefined, options);
    const result = run(this, options);
    if (!callback) return result;
    // An error of the callback must not become an unhandled rejection, which would end the process.
    result.then(callback.bind(undefined, null), callback).catch((error: unknown) => {
      const reply = visits.get(this)?.reply as WholeReply | undefined;
      if (!reply) throw error;
      reply.send(error);
    });
    return undefined;
  };
  originals.set(checked, verify);
  return checked;
}

/** Without a callback the original would call the replacement. */
function call(verify: Verify, request: Request, options: Options): Promise<unknown> {
  return new Promise((resolve, reject) => {
    verify.call(request, options, (error, user) => {
      if (error) reject(error);
      else resolve(user);
    });
  });
}

function usersOf(request: Request): Record<string, unknown> {
  const names = jwtsOf(request).map(({ options }) => options.decoratorName);
  return Object.fromEntries(names.map((name) => [name, Reflect.get(request, name)]));
}
