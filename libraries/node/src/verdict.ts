/** What is known about a token. Every verdict is truthy, so compare its member `verdict`, or use `allow`. */
export type Verdict =
  | { readonly verdict: 'active' | 'revoked' | 'expired' }
  | {
      readonly verdict: 'unknown';
      /** One word. `unanswered` means that no node has answered. */
      readonly cause: string;
      readonly message: string;
      /** With `unanswered`: a setting is wrong, such as the credential or the CA. */
      readonly permanent?: true;
    };

export const ACTIVE: Verdict = Object.freeze({ verdict: 'active' });
export const REVOKED: Verdict = Object.freeze({ verdict: 'revoked' });
export const EXPIRED: Verdict = Object.freeze({ verdict: 'expired' });

/** Expired, but a logout of the token's session or user would still be held, and none is. The member is not listed. */
export const RETAINED: Verdict = Object.freeze(Object.defineProperty({ ...EXPIRED }, 'retained', { value: true }));

export function unknown(cause: string, hint: string, permanent = false): Verdict {
  const message = `the token cannot be judged (${cause})${hint && ': '}${hint}`;
  return { verdict: 'unknown', cause, message, ...(permanent && { permanent }) };
}

/** No node with a quorum has answered, but there is no evidence of an outage. The member is not listed. */
export function unsettled(hint: string): Verdict {
  return Object.defineProperty(unknown('unanswered', hint), 'unsettled', { value: true });
}

/** Whether the verdict lets a token pass, at least in an adapter that ignores `exp`. */
export function admits(verdict: Verdict): boolean {
  return verdict === ACTIVE || verdict === RETAINED;
}

/** Whether the verdict is unknown for want of a node that is up to date. */
export function needsNode(verdict: Verdict): boolean {
  return verdict.verdict === 'unknown' && ['unanswered', 'not_ready', 'stale', 'after'].includes(verdict.cause);
}

/** Whether the verdict is unknown for a reason that can pass by itself. */
export function isTransient(verdict: Verdict): boolean {
  return needsNode(verdict) && !('permanent' in verdict);
}

/** The global type of this name needs the target es2022 in the application. */
interface ErrorOptions {
  cause?: unknown;
}

/** The errors of this package. Express, Fastify and NestJS answer with their status. */
export class RevokdError extends Error {
  override name = 'RevokdError';
  readonly status: number;
  readonly statusCode: number;

  constructor(status: number, message: string, options?: ErrorOptions) {
    super(message, options);
    this.status = this.statusCode = status;
  }
}

export class RevokedError extends RevokdError {
  override name = 'RevokedError';

  constructor(message = 'the token is revoked') {
    super(401, message);
    dropFrames(this);
  }
}

/** A spent refresh token has come back after its grace period. It may be stolen, so its session is revoked now. */
export class ReusedError extends RevokedError {
  override name = 'ReusedError';

  constructor() {
    super('the refresh token was used before, so its session has ended');
    dropFrames(this);
  }
}

export class ExpiredError extends RevokdError {
  override name = 'ExpiredError';

  constructor() {
    super(401, 'the token has expired');
    dropFrames(this);
  }
}

/** The token cannot be judged. The user stays logged in, and tries again later. */
export class UnknownError extends RevokdError {
  override name = 'UnknownError';

  constructor(
    readonly kind: string,
    message: string,
    options?: ErrorOptions,
  ) {
    super(503, message, options);
    dropFrames(this);
  }
}

/** A write has failed. The status is 400 if the node refuses the token or the id, and otherwise 503. */
export class WriteError extends RevokdError {
  override name = 'WriteError';
  /** @internal The node has no key at all, so the refused token may be genuine. */
  declare unverified?: true;

  constructor(
    status: number,
    /** The node's kind of refusal, or `unanswered`. */
    readonly kind: string,
    message: string,
    /** For the kinds `confirm` and `lockout`: the option `confirmation` that carries the write out anyway. */
    readonly confirmation?: string,
    options?: ErrorOptions,
  ) {
    super(status, message, options);
  }
}

/** A refusal is no bug, and frameworks log the stack of every error. */
function dropFrames(error: Error): void {
  error.stack = `${error.name}: ${error.message}`;
}

/** Throws unless the verdict is Active. */
export function demand(verdict: Verdict): void {
  switch (verdict.verdict) {
    case 'active':
      return;
    case 'revoked':
      throw new RevokedError();
    case 'expired':
      throw new ExpiredError();
    case 'unknown':
      if (verdict.cause !== 'unanswered') throw new UnknownError(verdict.cause, verdict.message);
      // Error handlers show the message to the caller, and this one has the addresses of the nodes.
      throw new UnknownError(verdict.cause, `the token cannot be judged (unanswered)${ownFault(verdict.message)}`, {
        cause: verdict.message,
      });
  }
}

export const NO_URL = 'REVOKD_URL is not set';
export const CLOSED = 'the client is closed';

/** Returns the part of a failure that names a mistake of the application, and no address. */
export function ownFault(failure: string): string {
  const fault = [NO_URL, CLOSED].find((words) => failure.includes(words));
  return fault ? `: ${fault}` : '';
}

export function messageOf(error: unknown): string {
  if (error instanceof AggregateError && !error.message) return error.errors.map(messageOf).join(', ');
  return error instanceof Error ? error.message : String(error);
}
