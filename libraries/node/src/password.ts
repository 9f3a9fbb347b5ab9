import type { Receipt } from './writes.js';

/** Stores the new password. It may be asynchronous, and its result is ignored. */
export type Save = () => unknown;

/**
 * Logs out before `save`, so that the password stays if no node answers, and again after it, for the logins with the
 * old password in between. Only the second logout waits until a new login works.
 */
export async function aroundSave(save: Save, logout: (noWait?: true) => Promise<Receipt>): Promise<Receipt> {
  if (typeof save !== 'function') throw new TypeError('revokd: save must be a function that stores the password');
  await logout(true);
  try {
    await save();
  } catch (error) {
    // The password may be stored all the same. The client logs a failure of this logout.
    await logout().catch(() => undefined);
    throw error;
  }
  return logout();
}

/** Returns the options with their default reason. */
export function forPassword<O extends { reason?: unknown }>(options: O): O {
  return { ...options, reason: options.reason ?? 'password_changed' };
}
