import { expiryOf } from '../verified.js';
import type { Watches } from './request.js';

/** `exp` is a time of the wall clock, which may jump, and a timer overflows after 24 days. */
const LONGEST_WAIT_MS = 60_000;

/** Calls `close` when the token of a long connection is revoked or expires. The result ends the watch. */
export function watch(revokd: Watches, token: string, close: () => unknown): () => void {
  const expiry = expiryOf(token);
  if (expiry <= Date.now()) return poll(revokd, token, close);

  const unwatch = revokd.onRevoked(token, close);
  let timer: NodeJS.Timeout | undefined;
  const wait = (): void => {
    const ms = Math.max(0, Math.min(expiry - Date.now(), LONGEST_WAIT_MS));
    timer = setTimeout(() => (Date.now() < expiry ? wait : close)(), ms).unref();
  };
  if (expiry < Infinity) wait();
  return () => {
    clearTimeout(timer);
    unwatch();
  };
}

/**
 * For a token that the verifier has accepted after its `exp`, which onRevoked would report at once. The connection
 * ends when its revocation may be evicted. A mere clock tolerance ends when the node first calls the token expired.
 */
function poll(revokd: Watches, token: string, close: () => unknown): () => void {
  let wasActive = false;
  const look = async (): Promise<void> => {
    const found = await revokd.check(token);
    const { verdict } = found;
    if (verdict === 'revoked' || (verdict === 'expired' && (wasActive || !('retained' in found)))) close();
    wasActive ||= verdict === 'active';
  };
  const timer = setInterval(() => void look().catch(close), 1000).unref();
  return clearInterval.bind(undefined, timer);
}
