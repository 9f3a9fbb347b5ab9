import { add, now, since, type Time } from './clock.js';
import { claimsOf } from './protocol.js';
import { inRange } from './settings.js';
import { item, type Item, Shelf } from './shelf.js';

const MAX_MS = 300_000;
const MEMORY = 8 << 20;

export interface OnceOptions {
  /**
   * Remembers a verified token for so long, at most 5 minutes and never beyond its `exp`. Revocation is still checked
   * in each request. Use it only if the verifier's result depends on the token alone. Default: 0.
   */
  verifyOnceMs?: number | undefined;
}

/** Verified remembers what one verifier has made of whole tokens. Each request gets a copy of its own. */
export class Verified<T> {
  private readonly shelf = new Shelf<Item & { readonly value: T; readonly end: Time }>(MEMORY);

  private constructor(private readonly ms: number) {}

  /** Returns nothing for a time of 0. */
  static for<T>(ms = 0): Verified<T> | undefined {
    return inRange('verifyOnceMs', ms, 0, MAX_MS) > 0 ? new Verified<T>(ms) : undefined;
  }

  get(token: string): T | undefined {
    // The map compares only texts with the same seeded hash, so its timing tells nothing about a signature.
    const found = this.shelf.get(token);
    return found && since(found.end, now()) < 0 ? copy(found.value) : undefined;
  }

  put(token: string, value: T): void {
    const at = now();
    const ms = Math.min(this.ms, expiryOf(token) - at.wall);
    if (ms > 0) this.shelf.put({ ...item(token, 2 * token.length), value: copy(value), end: add(at, ms) });
  }
}

/** Wraps a verifier that throws for a bad token. It runs once in `ms` for each good one. No revocation is checked. */
export function verifyOnce<T>(verify: (token: string) => T | Promise<T>, ms: number): (token: string) => Promise<T> {
  const verified = Verified.for<T>(ms);
  return async (token) => {
    const known = verified?.get(token);
    if (known !== undefined) return known;
    const value = await verify(token);
    if (value) verified?.put(token, value);
    return value;
  };
}

/** Returns `exp` in milliseconds: Infinity if there is none, and 0 if it cannot be read. */
export function expiryOf(token: string): number {
  const { exp } = claimsOf(token) ?? { exp: 0 };
  if (exp === undefined) return Infinity;
  return typeof exp === 'number' ? Math.floor(exp) * 1000 : 0;
}

/** Copies arrays and plain objects. Instances of classes are shared. */
function copy<T>(value: T): T {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(copy) as T;
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;
  const result = { ...value } as Record<string, unknown>;
  for (const name in result) if (typeof result[name] === 'object') result[name] = copy(result[name]);
  return result as T;
}
