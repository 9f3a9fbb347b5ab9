// The caller's statement that it has verified a token, with which a node needs no key.

/** No JSON has a symbol. From the global registry, because ESM and CommonJS side by side load this file twice. */
const TEXT = Symbol.for('revokd.verified');

/** The token of the running call of `stating`. */
const running = ((globalThis as Record<symbol, { token?: string | undefined } | undefined>)[TEXT] ??= {});

/** The result of `verified`. */
export interface VerifiedToken {
  readonly [Symbol.toStringTag]: 'VerifiedToken';
}

/**
 * States that you have verified the signature of this token, so that the node needs no key for it. Pass the result in
 * place of the token. Never call it for a token that you have only decoded: anybody could then log anybody out.
 */
export function verified(token: string): VerifiedToken {
  if (typeof token !== 'string' || token === '') throw new TypeError('revokd: verified wants the text of a token');
  const marker = { [Symbol.toStringTag]: 'VerifiedToken', [TEXT]: token } as const;
  return Object.freeze(marker);
}

/** Returns the text of a VerifiedToken, and any other value as it is. */
export function unwrap<T>(value: T | VerifiedToken): T | string {
  return (typeof value === 'object' && (value as Record<symbol, string> | null)?.[TEXT]) || (value as T);
}

/** Returns that member of a request. It is undefined rather than false, so that the JSON leaves it out. */
export function statement(token: unknown): true | undefined {
  return unwrap(token) !== token || undefined;
}

/** Is `statement` for the member `verifiedIfKeyless`. */
export function statedIfKeyless(token: unknown): true | undefined {
  return (token !== undefined && running.token === token) || undefined;
}

/**
 * States that a token is verified, for a call of a public method with its text, which is what subclasses and mocks
 * expect. That holds until the method first awaits, so no other call can share it. A node with a key ignores it,
 * because a token that an adapter has accepted may be another issuer's, or a gateway's that all users share.
 */
export function stating<T>(token: string | undefined, call: () => T): T {
  const before = running.token;
  running.token = token;
  try {
    return call();
  } finally {
    running.token = before;
  }
}
