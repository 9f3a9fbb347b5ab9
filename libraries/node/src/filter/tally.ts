import { NEVER, since, type Time } from '../clock.js';

// Why a new token needs a call. docs/contributing/sync.md has the rules.
export const UNMATCHED = 'some tokens fit no stencil';
export const UNREADABLE = 'tokens have more than 8 KiB, or padding in their base64url';
export const LIMITED =
  'tokens have expired, or seem to outlive the lowest lifetime that their issuer has or lately had';
export const LISTED =
  'revocations may concern many tokens: they are revoked, ' +
  'or share a value that a minimum version or a block names, or lack iat';
export const AHEAD = 'tokens are dated in the future: correct the clocks, or set skew in an issuers file';
export const BEHIND = 'the filter is catching up with many revocations';

const RECENT = 100;
/** Fewer of the recent tokens may be revoked, or hit the filter by chance. */
const SOME = 10;
const MANY = 50;
/** While none of them is cleared, this share of the tokens tries the filter. */
const TRY = 1 / 16;
/** Its multiples have no short period, which could always skip the second token of a request. */
const GOLDEN = 0.618034;
/** The pause between two searches for an example at such a time. */
const SEARCH_MS = 2;

/** Tally knows why the latest new tokens have needed a call. `remark` is the reason for a token without a stencil. */
export class Tally {
  /** The number of new tokens in a row that were not cleared, and the cause for the latest. */
  streak = 0;
  cause = UNMATCHED;
  /** The cause is empty for a cleared token. */
  private readonly recent: string[] = [];
  private next = 0;
  private misses = 0;
  private searched = NEVER;
  private readonly logged = new Set<string>();

  constructor(private readonly log: (message: string) => void) {}

  /** Reports whether a new token is taken to miss like the latest. A try can cost half as much as the call. */
  skips(): boolean {
    return this.streak >= RECENT && (this.streak * GOLDEN) % 1 >= TRY;
  }

  /** Reports whether a call may look for a token that needs a stencil. Only a busy process omits any. */
  searches(at: Time): boolean {
    if (this.streak >= RECENT && since(this.searched, at) < SEARCH_MS) return false;
    this.searched = at;
    return true;
  }

  hit(): void {
    this.add('');
    this.streak = 0;
  }

  miss(cause: string, remark: string | undefined): void {
    this.add(cause);
    this.cause = cause;
    this.streak++;
    if (++this.misses % MANY !== 0 || this.recent.filter(Boolean).length < MANY) return;

    const reason = this.reason(remark);
    if (!reason || reason === UNMATCHED || this.logged.has(reason)) return; // Stencils are still being learned.
    this.logged.add(reason);
    this.log(`the filter clears few new tokens: ${reason}`);
  }

  /** Returns the most frequent cause among the recent tokens. */
  reason(remark: string | undefined): string | undefined {
    const counts = new Map<string, number>();
    for (const cause of this.recent) if (cause) counts.set(cause, (counts.get(cause) ?? 0) + 1);
    const [cause, count] = [...counts].sort((a, b) => b[1] - a[1])[0] ?? [UNMATCHED, 0];
    if (count >= SOME) return cause === UNMATCHED ? (remark ?? cause) : cause;
    return counts.has(UNMATCHED) ? remark : undefined;
  }

  private add(cause: string): void {
    this.recent[this.next] = cause;
    this.next = (this.next + 1) % RECENT;
  }
}
