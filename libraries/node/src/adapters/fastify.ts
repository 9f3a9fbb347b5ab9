import { accept } from '../accepted.js';
import { refuseOthers } from '../settings.js';
import { type OnceOptions, Verified } from '../verified.js';
import { checkRequest, type Checks, demandInPublic, type WithHeaders } from './request.js';

interface Request extends WithHeaders {
  readonly server: { readonly jwt: { lookupToken(request: never): string } };
  readonly routeOptions: { readonly url?: string | undefined };
  jwtVerify(): Promise<unknown>;
}

export interface Options extends OnceOptions {
  /** Routes that need no token, as they are declared. */
  except?: readonly string[] | undefined;
  /** As given to @fastify/jwt. Only verifyOnceMs needs it. Default: `user`. */
  decoratorName?: string | undefined;
}

/** Returns an `onRequest` hook that calls `jwtVerify` of @fastify/jwt, and then refuses revoked tokens. */
export function protect(revokd: Checks, options: Options = {}): (request: Request) => Promise<void> {
  refuseOthers(options, ['verifyOnceMs', 'except', 'decoratorName']);
  const verified = Verified.for<unknown>(options.verifyOnceMs);
  const open = new Set<string | undefined>(options.except);
  const { decoratorName = 'user' } = options;
  return async (request) => {
    if (open.has(request.routeOptions.url)) return;
    const token = request.server.jwt.lookupToken(request as never);
    const known = verified?.get(token);
    if (known === undefined) {
      const user = await request.jwtVerify();
      verified?.put(token, user);
    } else {
      (request as unknown as Record<string, unknown>)[decoratorName] = known;
    }
    demandInPublic(await checkRequest(revokd, request, token));
    accept(request, token);
  };
}
