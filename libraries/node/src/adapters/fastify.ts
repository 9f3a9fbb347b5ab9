import { accept } from '../accepted.js';
import { refuseOthers } from '../settings.js';
import { type OnceOptions, Verified } from '../verified.js';
import { checkRequest, demandInPublic, UNAVAILABLE_BODY, UNAVAILABLE_HEADERS } from './request.js';
import type { Checks, UnknownOptions, WithHeaders } from './request.js';

interface Request extends WithHeaders {
  readonly server: { readonly jwt: { lookupToken(request: never): string } };
  readonly routeOptions: { readonly url?: string | undefined };
  jwtVerify(): Promise<unknown>;
}

interface Reply {
  code(status: number): { headers(values: object): { send(body: string): unknown } };
}

export interface Options extends OnceOptions, UnknownOptions {
  /** Routes that need no token, as they are declared. */
  except?: readonly string[] | undefined;
  /** As given to @fastify/jwt. Only verifyOnceMs needs it. Default: `user`. */
  decoratorName?: string | undefined;
}

/** Returns an `onRequest` hook that calls `jwtVerify` of @fastify/jwt, and then refuses revoked tokens. */
export function protect(revokd: Checks, options: Options = {}): (request: Request, reply?: Reply) => Promise<void> {
  refuseOthers(options, ['verifyOnceMs', 'except', 'decoratorName', 'throwUnknown']);
  const verified = Verified.for<unknown>(options.verifyOnceMs);
  const open = new Set<string | undefined>(options.except);
  const { decoratorName = 'user' } = options;
  return async (request, reply) => {
    if (open.has(request.routeOptions.url)) return;
    const token = request.server.jwt.lookupToken(request as never);
    const members = request as unknown as Record<string, unknown>;
    let user = verified?.get(token);
    let name = decoratorName;
    if (user === undefined) {
      user = await request.jwtVerify();
      verified?.put(token, user);
      // jwtVerify has set the user already, and a route with an optional login goes on after a refusal.
      if (members[name] !== user) name = Object.keys(members).find((key) => members[key] === user) ?? name;
      members[name] = null;
    }
    const verdict = await checkRequest(revokd, request, token);
    if (verdict.verdict === 'unknown' && !options.throwUnknown) {
      await reply?.code(503).headers(UNAVAILABLE_HEADERS).send(UNAVAILABLE_BODY);
    }
    // Also after the 503: Fastify then ignores the error, and code that awaits this hook must not go on.
    demandInPublic(verdict);
    members[name] = user;
    accept(request, token);
  };
}
