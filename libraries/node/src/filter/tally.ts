// Why a new token needs a call. docs/contributing/sync.md has the rules.
export const UNMATCHED = 'some tokens fit no stencil';
export const LIMITED =
  'tokens have expired, or live longer than the lowest lifetime that their issuer has or lately had';
export const LISTED =
  'revocations may concern many tokens: a minimum version or a block for a value that they share, ' +
  'or a cutoff if they lack iat';
export const AHEAD = 'tokens are dated in the future: correct the clocks, or set skew for their issuer';
export const BEHIND = 'the filter is catching up with many revocations';

const RECENT = 100;
/** Fewer of the recent tokens may be revoked, or hit the filter by chance. */
const SOME = 10;
const MANY = 50;
/** While none of them is cleared, one token in so many tries the filter. */
const TRY = 16;

/** Tally knows why the latest new tokens have needed a call. `remark` is the reason for a token without a stencil. */
export class Tally {
  /** The number of new tokens in a row that were not cleared, and the cause for the latest. */
  streak = 0;
  cause = UNMATCHED;
  /** The cause is empty for a cleared token. */
  private readonly recent: string[] = [];
  private next = 0;
  private misses = 0;
  private calls = 0;
  private readonly logged = new Set<string>();

  constructor(private readonly log: (message: string) => void) {}

  /** Reports whether a new token is taken to miss like the latest. A try can cost half as much as the call. */
  skips(): boolean {
    return this.streak >= RECENT && this.streak % TRY !== 0;
  }

  /** Is `skips` for a call's search for an example. Calls have a count of their own, because checks share them. */
  skipsCall(): boolean {
    return this.streak >= RECENT && ++this.calls % TRY !== 0;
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
    if (cause !== UNMATCHED && count >= SOME) return cause;
    return counts.has(UNMATCHED) ? remark : undefined;
  }

  private add(cause: string): void {
    this.recent[this.next] = cause;
    this.next = (this.next + 1) % RECENT;
  }
}
