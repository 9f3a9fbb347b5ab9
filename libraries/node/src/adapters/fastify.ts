import { accept } from '../accepted.js';
import { refuseOthers } from '../settings.js';
import { type OnceOptions, Verified } from '../verified.js';
import { current, protectJwt, verifierOf } from './fastify/app-verify.js';
import { protectRequests, servers, verifySignature, visits } from './fastify/request-verify.js';
import { enforce, type Jwt, jwtsOf, type Reply, type Request } from './fastify/visit.js';
import { checkRequest, type Checks, type UnknownOptions } from './request.js';

export { verify } from './fastify/app-verify.js';

export interface Options extends OnceOptions, UnknownOptions {
  /** Routes that need no token, as they are declared. */
  except?: readonly string[] | undefined;
  /** With false no route needs a token, and routes call `jwtVerify` themselves. Default: true. */
  required?: boolean | undefined;
}

/**
 * Returns an `onRequest` hook that demands an active token. From its first call on, the application's own calls of the
 * verifiers of @fastify/jwt refuse revoked tokens too.
 *
 * The hook finds the verifiers at its first request, and throws if it cannot. A call of `app.jwt.verify` before that
 * request is not checked, nor is a reference to it from that time. Your `extractToken` is called twice, so it must not
 * change the request.
 *
 * Unless its key is a function, `app.jwt.verify` cannot wait for a node. So it throws, and its request fails with 500,
 * unless that request has been accepted with the token. Call `await verify(revokd, app.jwt, token)` instead.
 */
export function protect(revokd: Checks, options: Options = {}): (request: Request, reply?: Reply) => Promise<void> {
  refuseOthers(options, ['verifyOnceMs', 'except', 'required', 'throwUnknown']);
  const verified = Verified.for<unknown>(options.verifyOnceMs);
  const open = new Set<string | undefined>(options.except);
  const { required = true, throwUnknown } = options;

  return async (request, reply) => {
    if (!servers.has(request.server)) {
      protectRequests(revokd, request);
      for (const jwt of jwtsOf(request.server).values()) protectJwt(revokd, jwt);
    }
    const visit = { revokd, request, reply, throwUnknown };
    if (reply) {
      visits.set(request, visit);
      current.enterWith(visit); // before the first await, or the handler would not inherit it
    }
    if (!required || open.has(request.routeOptions.url) || isForCors(request)) return;

    const jwt = request.server.jwt as Jwt | undefined;
    if (!jwt?.lookupToken) throw new TypeError('revokd: register @fastify/jwt. With a namespace, pass required: false');
    const token = jwt.lookupToken(request);
    let user = verified?.get(token);
    if (user === undefined) {
      user = await verifySignature(request);
      if (!jwt.options.verify?.maxAge) verified?.put(token, user);
      // jwtVerify has set the user already, and a route with an optional login goes on after a refusal.
      Reflect.set(request, jwt.options.decoratorName, null);
    }

    const verdict = await checkRequest(revokd, request, token);
    if (verdict.verdict !== 'active') await enforce(visit, verdict);
    Reflect.set(request, jwt.options.decoratorName, user);
    accept(request, token, { verified: true, accepts: verifierOf(jwt) });
  };
}

/** A preflight has no token. Only the route of @fastify/cors is open to it: anybody can send OPTIONS to `app.all`. */
function isForCors(request: Request): boolean {
  const { method, url } = request.routeOptions;
  return method === 'OPTIONS' && url?.endsWith('*') === true && 'corsPreflightEnabled' in request;
}
