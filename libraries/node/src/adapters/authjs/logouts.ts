// The client's logouts need a token that the node can read, and the cookie of Auth.js is encrypted.

import type { Client } from '../../client.js';
import { aroundSave, type Logout, type Save } from '../../password.js';
import { text } from '../../protocol.js';
import { sleep } from '../../timers.js';
import { WriteError } from '../../verdict.js';
import type { Reason, Receipt } from '../../writes.js';
import { loginOf, type Token } from './session.js';

type Revokes = Pick<Client, 'revokeUser'>;

const MAX_WAIT_MS = 10_000;

/** Takes the result of `getToken`, and logs out the other sessions of its user. It resolves when a new login works. */
export function logoutOtherDevices(revokd: Revokes, token: Token): Promise<Receipt> {
  return logout(revokd, token, 'logout');
}

/** Is `changePassword` of the client for the result of `getToken`. */
export function changePassword(revokd: Revokes, token: Token, save: Save): Promise<Receipt> {
  const others: Logout = (noWait) => logout(revokd, token, 'password_changed', noWait);
  // An application's own stub of the client has only the public methods.
  return (revokd as Partial<Client>).change?.(save, others) ?? aroundSave(save, others);
}

async function logout(revokd: Revokes, token: Token, reason: Reason, noWait?: true): Promise<Receipt> {
  const keep = [{ session: text(loginOf(token).sid) }];
  const receipt = await revokd.revokeUser(text(token.sub), { keep, reason });
  const missed = receipt.notes.find(({ kind }) => kind.startsWith('void_'));
  if (missed) throw new WriteError(503, 'void', missed.message);
  // The next login gets its time from this clock.
  const waitMs = (receipt.usableAfter?.getTime() ?? 0) - Date.now();
  if (waitMs > MAX_WAIT_MS) throw new WriteError(503, 'next_login', `a new login works only in ${waitMs} ms`);
  if (waitMs > 0 && !noWait) await sleep(waitMs + 2);
  return receipt;
}
