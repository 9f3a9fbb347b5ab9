import { seat } from './stand-in.js';
import { sleep } from './timers.js';
import type { Receipt } from './writes.js';

/** Stores the new password. It may be asynchronous, and its result is ignored. */
export type Save = () => unknown;

/** Only the second logout waits until a new login works. */
export type Logout = (noWait?: true) => Promise<Receipt>;

/** A full second, also if the timer rounds down. */
const MARGIN_MS = 1001;

/**
 * Logs out before `save`, so that the password stays if no node answers. It logs out again a second after it, because
 * a login that has just read the old password signs its token only when it has verified the hash.
 */
export async function aroundSave(save: Save, logout: Logout): Promise<Receipt> {
  if (typeof save !== 'function') throw new TypeError('revokd: save must be a function that stores the password');
  const again = seat.node ? logout : () => sleep(MARGIN_MS).then(() => logout());
  await logout(true);
  try {
    await save();
  } catch (error) {
    // The password may be stored all the same. The client logs a failure of this logout.
    await again().catch(() => undefined);
    throw error;
  }
  return again();
}

/** Returns the options with their default reason. */
export function forPassword<O extends { reason?: unknown }>(options: O): O {
  return { ...options, reason: options.reason ?? 'password_changed' };
}
