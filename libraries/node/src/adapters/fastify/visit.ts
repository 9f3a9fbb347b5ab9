import type { Verdict } from '../../verdict.js';
import { type Checks, demandInPublic, refusalOf, type WithHeaders } from '../request.js';

export interface Request extends WithHeaders {
  readonly server: { readonly jwt: { lookupToken(request: never): string }; printPlugins(): string };
  readonly routeOptions: { readonly url?: string | undefined; readonly method?: unknown };
  jwtVerify(): Promise<unknown>;
}

export interface Reply {
  readonly sent: boolean;
  code(status: number): { headers(values: object): { send(body: string): unknown } };
  send(payload: never): unknown;
}

export type Callback = (error: unknown, user?: unknown) => unknown;

/** `app.jwt`, or one of its namespaces. */
export interface Jwt {
  readonly options: { readonly decoratorName: string; readonly verify?: { readonly maxAge?: unknown } };
  lookupToken(request: Request, options?: unknown): string;
  verify: (token: unknown, ...rest: unknown[]) => unknown;
}

/** A request as the hook has seen it. */
export interface Visit {
  readonly revokd: Checks;
  readonly request: WithHeaders;
  readonly reply?: Reply | undefined;
  readonly throwUnknown?: boolean | undefined;
}

/** Rejects unless the verdict is Active. */
export async function enforce({ reply, throwUnknown }: Visit, verdict: Verdict): Promise<void> {
  if (verdict.verdict === 'unknown' && !throwUnknown) {
    const { status, headers, body } = refusalOf(verdict);
    await reply?.code(status).headers(headers).send(body);
  }
  // Also after the 503: Fastify then ignores the error, and code that awaits the verifier must not go on.
  demandInPublic(verdict);
}

/** An error of the callback goes to the reply. As an unhandled rejection it would end the process. */
export function callBack(reply: Reply | undefined, result: Promise<unknown>, callback: Callback): void {
  void result.then(callback.bind(undefined, null), callback).catch((thrown: unknown) => {
    if (!reply) throw thrown;
    reply.send(thrown as never);
  });
}

/** Makes the request fail with 500, whatever it sends. The error handler gets the error, and words the answer. */
export function doom(reply: Reply, error: Error): void {
  const [send, errors] = [reply.send.bind(reply), [error]];
  reply.code(500); // for an answer that is in its onSend hooks
  reply.send = (payload) => (reply.code(500), send((errors.pop() ?? payload) as never));
}

/** Returns each @fastify/jwt of a plugin and of its parents, by the default name of its verifier. */
export function jwtsOf(server: object | null): Map<string, Jwt> {
  if (!server) return new Map();
  const { jwt = {} } = server as { jwt?: Record<string, Partial<Jwt> | undefined> };
  const namespaces = Object.entries(jwt).map(([name, one]) => [`${name}JwtVerify`, one] as const);
  const own = [['jwtVerify', jwt] as const, ...namespaces].filter(([, one]) => one?.lookupToken) as [string, Jwt][];
  return new Map([...jwtsOf(Reflect.getPrototypeOf(server)), ...own]);
}
