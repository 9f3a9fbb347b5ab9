// Auth.js catches the errors of a session and of a sign-out, logs them, and deletes the cookie as if all were well.
// Only its logger runs in between, so that is where the adapter's own errors get out.

import { isObject } from '../../protocol.js';

/** Auth.js passes an error, and next-auth 4 a code and an error. */
export interface Logger {
  error?: (...args: unknown[]) => unknown;
}

/** From the global registry, because next-auth 4 has one logger for all bundles of Next.js. */
const OWN = Symbol.for('revokd.own');

/** Marks the error of a step of the adapter. Those of the application's callbacks are left to Auth.js. */
export function own<T>(step: Promise<T>): Promise<T> {
  return step.catch((error: unknown) => {
    throw Object.assign(error as Error, { [OWN]: true });
  });
}

export function protectLogger(logger: Logger | undefined): Logger {
  const error = (...args: unknown[]): void => {
    const failure = ownIn(args.at(-1));
    if (failure?.status === 401) return; // The session has ended, so its cookie is to go.
    if (failure) throw failure;
    if (logger?.error) logger.error(...args);
    else console.error('[auth][error]', args[0], ...args.slice(1).map(brief));
  };
  // The application's logger may be an instance of a class, whose methods a copy would lack.
  return Object.create(logger ?? null, { error: { value: error, enumerable: true } }) as Logger;
}

/** next-auth 4 logs only the stack of an error, whose other members may hold tokens. */
function brief(logged: unknown): unknown {
  if (logged instanceof Error) return logged.stack;
  return isObject(logged) ? { ...logged, error: brief(logged.error) } : logged;
}

/** Auth.js wraps an error as `cause.err`. */
function ownIn(logged: unknown): (Error & { status?: number }) | undefined {
  if (!isObject(logged)) return undefined;
  return OWN in logged ? (logged as unknown as Error) : ownIn(isObject(logged.cause) && logged.cause.err);
}
