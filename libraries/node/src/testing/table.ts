import { DAY } from '../settings.js';
import { NotImitatedError, Refused } from './refusals.js';
import type { Match, Token } from './tokens.js';

/** The flags of a node that change verdicts. */
export interface NodeOptions {
  /** As `--user-claim`: the claim, or JSON pointer, with the user. Default: `sub`, or else a usual other one. */
  userClaim?: string | undefined;
  /** As `--session-claim`. Default: `sid`, or else a usual other one. */
  sessionClaim?: string | undefined;
  /** As `--token-lifetime`. A logout everywhere needs it for tokens without `iat`. Default: at most 90 days. */
  tokenLifetimeMs?: number | undefined;
  /** As `--no-issuer`: a call that needs a key fails unless its token is marked as verified. Default: false. */
  noIssuer?: boolean | undefined;
}

/** A node calls a token expired only so long after `exp`. */
export const SLACK_MS = 600_000;

/** The tokens that a revocation or an exemption means. Equal selectors have the same key. */
export interface Selector {
  readonly key: string;
  fits(token: Token): boolean;
}

interface Cutoff {
  readonly whom: Selector;
  readonly before: number;
  readonly keeps: readonly Selector[];
  readonly end: number;
}

export interface Judgement {
  readonly verdict: 'active' | 'revoked' | 'expired' | 'unknown';
  readonly retained?: boolean;
  readonly cause?: string;
  readonly hint?: string;
}

/** Table has the revocations of the double, and gives the verdicts. */
export class Table {
  readonly userClaim: string;
  readonly sessionClaim: string;
  cutoffs: Cutoff[] = [];
  private readonly denied = new Map<string, { readonly whom: Selector; readonly end: number }>();
  readonly blocks = new Map<string, { readonly whom: Selector; readonly until: number }>();
  private readonly lifetimeMs: number | undefined;
  private readonly longestMs: number;

  constructor(options: NodeOptions) {
    this.userClaim = options.userClaim || 'sub';
    this.sessionClaim = options.sessionClaim || 'sid';
    this.lifetimeMs = options.tokenLifetimeMs;
    this.longestMs = options.tokenLifetimeMs ?? 90 * DAY;
  }

  /** Returns when a token expires. Without `exp`, that is the whole second in which any token of today has. */
  endOf(now: number, token?: Token): number {
    return token?.exp ?? usableAfter(now + this.longestMs);
  }

  /** Reports whether an earlier entry covers this one. */
  deny(whom: Selector, end: number): boolean {
    const covered = end <= (this.denied.get(whom.key)?.end ?? -Infinity);
    if (!covered) this.denied.set(whom.key, { whom, end });
    return covered;
  }

  evict(now: number): void {
    for (const [key, { end }] of this.denied) if (end + SLACK_MS < now) this.denied.delete(key);
    this.cutoffs = this.cutoffs.filter(({ end }) => now <= end + SLACK_MS);
  }

  userOf(token: Token): Match | undefined {
    return token.by(this.userClaim, 'sub');
  }

  sessionOf(token: Token): Match | undefined {
    return token.by(this.sessionClaim, 'sid');
  }

  /** Selects one token: by its jti, or else by its text, and in a check of claims by its user and times. */
  one(token: Token): Selector {
    const jti = token.by('jti');
    if (jti) return select(jti);
    if (token.iat === undefined && token.exp === undefined) {
      throw new Refused('not_allowed', 'the token has neither jti, iat nor exp: add exp to your tokens');
    }
    const owner = token.by('sub', 'sid');
    const fits = (other: Token): boolean => {
      if (other.signed !== undefined) return other.signed === token.signed;
      if (other.iat !== token.iat || other.exp !== token.exp) return false;
      if (!owner) throw new NotImitatedError('a check of claims that have no jti, user or session');
      return other.fits(owner);
    };
    return { key: token.signed ?? '', fits };
  }

  /** Returns the time of issue, if it is known. */
  issued({ iat, exp }: Token): number | undefined {
    return iat ?? (exp === undefined || this.lifetimeMs === undefined ? undefined : exp - this.lifetimeMs);
  }

  /** With `login`, a cutoff after that time revokes the token too. */
  judge(token: Token, now: number, login = Infinity): Judgement {
    const { iat, exp } = token;
    if (this.revokes(token, now, login)) return { verdict: 'revoked' };
    const young = iat !== undefined && now - iat <= this.longestMs;
    if (longExpired(token, now)) return { verdict: 'expired', retained: young && !!this.sessionOf(token) };
    if (iat !== undefined) return { verdict: young ? 'active' : 'expired' };
    if (exp !== undefined && exp - this.longestMs <= now + 60_000) return { verdict: 'active' };
    return { verdict: 'unknown', cause: 'lifetime', hint: 'add iat and exp to your tokens' };
  }

  revokes(token: Token, now: number, login = Infinity): boolean {
    const issued = Math.min(this.issued(token) ?? -Infinity, login);
    return (
      [...this.denied.values()].some(({ whom }) => whom.fits(token)) ||
      this.blocked(token, now) ||
      this.cutoffFor(token) > issued
    );
  }

  blocked(token: Token, now: number): boolean {
    const second = Math.floor(now / 1000) * 1000;
    return [...this.blocks.values()].some(({ whom, until }) => second <= until && whom.fits(token));
  }

  /** Returns the latest cutoff from which a token is not exempt. */
  cutoffFor(token: Token): number {
    const due = this.cutoffs.filter(({ whom, keeps }) => whom.fits(token) && !keeps.some((keep) => keep.fits(token)));
    return Math.max(-Infinity, ...due.map(({ before }) => before));
  }
}

export function longExpired({ exp }: Token, now: number): boolean {
  return exp !== undefined && exp + SLACK_MS < now;
}

export function select(match: Match): Selector {
  const entries = Object.entries(match).map(([name, id]) => [name, id.normalize()]);
  return { key: JSON.stringify(entries.sort()), fits: (token) => token.fits(match) };
}

/** Returns the first whole second from which `iat` passes a cutoff, in milliseconds. */
export function usableAfter(cutoff: number): number {
  return Math.ceil(cutoff / 1000) * 1000;
}
