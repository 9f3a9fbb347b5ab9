// Puts the check into `request.jwtVerify`, under each name that @fastify/jwt has given it.

import { promisify } from 'node:util';
import { accept } from '../../accepted.js';
import { type Checks, checkRequest } from '../request.js';
import { verifierBeside, verifierOf } from './app-verify.js';
import { callBack, type Callback, enforce, type Jwt, jwtsOf, type Request, type Visit } from './visit.js';

type Parts = Record<'input' | 'signature', string>;
type Member = (this: Request, ...args: unknown[]) => unknown;

const MINIFIED =
  'revokd: the hook cannot find the verifiers of namespaces in minified code: add keepNames: true to the options of ' +
  'esbuild, or keep_fnames: true to those of terser';

export const visits = new WeakMap<Request, Visit>();

/** The plugins whose verifiers have the check, each with its instances of @fastify/jwt. */
export const servers = new WeakMap<object, Map<string, Jwt>>();

/** Each replacement, with the original as a function that returns a promise. */
const originals = new WeakMap<object, Member>();

/** A namespace can rename its verifier, and @fastify/jwt tells nobody the name. So this looks for its own functions. */
export function protectRequests(revokd: Checks, request: Request): void {
  const jwts = jwtsOf(request.server);
  const renamed = [...jwts.keys()].some((name) => !(name in request));
  let found = false;
  let recognized = false;

  // Each Fastify plugin has a prototype for its requests, which inherits from that of its parent.
  for (let owner = Reflect.getPrototypeOf(request); owner; owner = Reflect.getPrototypeOf(owner)) {
    const names = Object.keys(owner);
    const members = names.map((name): unknown => Reflect.getOwnPropertyDescriptor(owner, name)?.value) as Member[];
    for (const [i, name] of names.entries()) {
      const [decode, verify] = [members[i - 1], members[i]];
      const own = renamed && isOwn(decode, 'requestDecode') && isOwn(verify, 'requestVerify');
      if (!verify || !(own || jwts.has(name))) continue;
      if (!originals.has(verify)) Reflect.set(owner, name, withCheck(revokd, name, jwts.has(name), verify, decode));
      found = true;
      recognized ||= own;
    }
  }
  if (renamed && !recognized) throw new TypeError(MINIFIED);

  // A route may be outside the plugin that has @fastify/jwt.
  const elsewhere = !Reflect.has(request.server, 'jwt') && request.server.printPlugins().includes('@fastify/jwt');
  if (!elsewhere && !found) throw new TypeError('revokd: the hook finds no verifier: register @fastify/jwt 8+');
  servers.set(request.server, jwts);
}

/** A bundler may add a suffix to the name. */
function isOwn(member: Member | undefined, name: string): boolean {
  return typeof member === 'function' && member.name.startsWith(name);
}

/** Only a namespace needs the decoder. Without one, @fastify/jwt 6 adds none. */
function withCheck(revokd: Checks, name: string, named: boolean, verify: Member, decode?: Member): Member {
  const tokenOf = async (request: Request, options: unknown): Promise<string> => {
    const place = (options as { verify?: unknown } | undefined)?.verify ?? options;
    if (named && name === 'jwtVerify') return (request.server.jwt as Jwt).lookupToken(request, place);
    const read = promisify(decode as Member) as Member;
    const parts = (await read.call(request, { verify: place, decode: { complete: true } })) as Parts;
    return `${parts.input}.${parts.signature}`;
  };

  const admit = async (request: Request, options: unknown, before: object, result: unknown): Promise<unknown> => {
    const visit = visits.get(request) ?? { revokd, request };
    const after = usersOf(request);
    Object.assign(request, before); // a route with an optional login goes on after a refusal
    const user = await result; // @fastify/jwt 8 may hand on a promise, which can still reject.
    const token = await tokenOf(request, options);
    await enforce(visit, await checkRequest(visit.revokd, request, token));
    Object.assign(request, after);
    const jwts = servers.get(request.server);
    const accepts = named ? verifierOf(jwts?.get(name)) : verifierBeside(token, jwts);
    accept(request, token, { verified: true, accepts });
    return user;
  };

  const checked: Member = function (...args) {
    const at = args.findIndex((one) => typeof one === 'function');
    if (at < 0) return promised.call(this, args[0]);

    const callback = args[at] as Callback;
    const before = usersOf(this);
    args[at] = (...result: Parameters<Callback>): unknown => {
      const [error, user] = result;
      if (error) return callback(...result);
      callBack(visits.get(this)?.reply, admit(this, at > 0 ? args[0] : undefined, before, user), callback);
      return undefined;
    };
    return verify.apply(this, args);
  };
  const promised = promisify(checked) as Member;
  originals.set(checked, promisify(verify));
  return Object.defineProperty(checked, 'name', { value: verify.name }); // for the plugins that inherit it
}

function usersOf(request: Request): object {
  const jwts = [...(servers.get(request.server) ?? jwtsOf(request.server)).values()];
  return Object.fromEntries(jwts.map(({ options: { decoratorName: name } }) => [name, Reflect.get(request, name)]));
}

/** Is `request.jwtVerify()` without the check. */
export function verifySignature(request: Request): unknown {
  const verify = originals.get(Reflect.get(request, 'jwtVerify'));
  return verify ? verify.call(request, undefined) : request.jwtVerify();
}
