import { isObject } from '../protocol.js';

/** The test double was asked for something that only a real node can answer. */
export class NotImitatedError extends Error {
  override name = 'NotImitatedError';

  constructor(what: string) {
    super(`revokd/testing does not imitate ${what}: test that against a real node`);
  }
}

/** A request that a real node refuses too. */
export class Refused extends Error {
  constructor(
    readonly kind: string,
    message: string,
    /** The field with a token that is refused only because the node has no key. */
    readonly unverified?: string,
  ) {
    super(message);
  }

  get code(): string {
    const preconditions = ['lockout', 'next_login', 'incomplete', 'void', 'expired'];
    return preconditions.includes(this.kind) ? 'failed_precondition' : 'invalid_argument';
  }
}

/** Returns an object that has no other members than these. */
export function only(what: string, value: unknown, names: readonly string[]): Record<string, unknown> {
  if (!isObject(value)) throw new NotImitatedError(`${what} that is no object`);
  const other = Object.keys(value).find((name) => !names.includes(name));
  if (other !== undefined) throw new NotImitatedError(`the member ${other} of ${what}`);
  return value;
}
