import { UnknownError } from '../../verdict.js';
import { needFunction } from '../request.js';
import { activeToken, type Checks, type Token } from './session.js';

type AuthRequest = Request & { nextauth?: { token: Token | null } };
type Middleware = (request: AuthRequest, event: unknown) => unknown;

interface Options {
  callbacks?: { authorized?: (params: { req: Request; token: Token | null }) => unknown };
}

/** Returns a replacement for `withAuth` of next-auth 4. A revoked session counts as none, and an outage gets 503. */
export function protectWithAuth<F extends (...args: never[]) => unknown>(revokd: Checks, withAuth: F): F {
  needFunction('withAuth', withAuth);
  const original = withAuth as unknown as (inner: Middleware, options: Options) => Middleware;
  const build = (inner: Middleware | undefined, options: Options | undefined): Middleware => {
    return async (request, event) => {
      let token: Token | null = null;
      const authorized: Required<Options>['callbacks']['authorized'] = async (params) => {
        token = await activeToken(revokd, params.token, request);
        return (await options?.callbacks?.authorized?.({ ...params, token })) ?? token !== null;
      };
      const next: Middleware = () => inner?.(Object.assign(request, { nextauth: { token } }), event);
      try {
        return await original(next, { ...options, callbacks: { ...options?.callbacks, authorized } })(request, event);
      } catch (error) {
        if (error instanceof UnknownError) return new Response(error.message, { status: 503 });
        throw error;
      }
    };
  };
  const replacement = (first?: AuthRequest | Middleware | Options, second?: Options): unknown => {
    if (first instanceof Request) return build(undefined, second)(first, undefined);
    return typeof first === 'function' ? build(first, second) : build(undefined, first);
  };
  return replacement as unknown as F;
}
