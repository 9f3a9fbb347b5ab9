// The writes of the double: Logout, Revoke, Block and Unblock.

import { isObject, list, text } from '../protocol.js';
import { DAY } from '../settings.js';
import { NotImitatedError, only, Refused } from './refusals.js';
import type { Rotation } from './rotation.js';
import { longExpired, select, type Selector, type Table, usableAfter } from './table.js';
import { isSessionFallback, type Match, Token, UUID, writtenId } from './tokens.js';

const NO_USER = 'the token names no user: name the claim with --user-claim (userClaim of the double)';
const LOCKOUT =
  'the tokens have no iat, so the next login would be rejected too: add it, or set --token-lifetime ' +
  '(tokenLifetimeMs of the double)';

export interface Written {
  readonly outcome: string;
  /** In Unix milliseconds. */
  readonly usableAfter?: number | undefined;
}

/** Revocations carries writes out. Like a node, it reports those that do not suit the tokens that it has seen. */
export class Revocations {
  private readonly users = new Set<string | undefined>();
  private readonly dated = new Set<boolean>();

  constructor(
    private readonly table: Table,
    private readonly rotation: Rotation,
  ) {}

  see(token: Token): Token {
    this.users.add(token.id(this.table.userClaim));
    this.dated.add(this.table.issued(token) !== undefined);
    return token;
  }

  logout(body: unknown, now: number): Written {
    const flags = ['verified', 'refreshTokenVerified', 'noWait'];
    const request = read('Logout', body, ['token', 'who', 'scope', 'refreshToken', 'userClaim', ...flags]);
    const { scope = 'LOGOUT_SCOPE_SESSION', who } = request;
    const userClaim = text(request.userClaim);
    if (who !== undefined) {
      if (scope !== 'LOGOUT_SCOPE_EVERYWHERE') throw new Refused('conflict', 'a user id needs the scope everywhere');
      only('a Logout by id', request, ['who', 'scope', 'userClaim', 'noWait', ...COMMON]);
      only('who of a Logout', who, ['user', 'issuer']);
      const written = this.cutOff(this.matchOfWho(who, userClaim), now + 1, [], now);
      if (!userClaim) this.refuseVoid(who);
      return written;
    }

    // A refresh token that cannot be read fails the call, but the rest of the logout is stored.
    const refresh = request.refreshToken ? attempt(() => this.see(Token.ofText(request.refreshToken))) : undefined;
    if (request.token instanceof Refused && refresh instanceof Token && scope === 'LOGOUT_SCOPE_SESSION') {
      this.endSessions([refresh], now, refresh);
    }

    const token = this.see(Token.ofText(request.token));
    const tokens = refresh instanceof Token ? [token, refresh] : [token];
    let written: Written;
    if (scope === 'LOGOUT_SCOPE_SESSION') written = this.endSessions(tokens, now);
    else if (scope === 'LOGOUT_SCOPE_EVERYWHERE') written = this.endUser(token, tokens, userClaim, false, now);
    else if (scope === 'LOGOUT_SCOPE_OTHER_DEVICES') written = this.endUser(token, tokens, userClaim, true, now);
    else throw new NotImitatedError('this scope of Logout');

    if (!(refresh instanceof Refused)) return written;
    const why = refresh.unverified ? refresh.message : 'want a JWT';
    const field = refresh.unverified && 'refresh_token';
    throw new Refused(refresh.kind, `refresh_token: ${why}; the rest was stored`, field);
  }

  revoke(body: unknown, now: number): Written {
    const { table } = this;
    const signed = ['token', 'verified'];
    const request = read('Revoke', body, [...signed, 'scope', 'who', 'match', 'keeps', 'expiresAt']);
    if (request.expiresAt !== undefined) {
      only('a Revoke with expiresAt', request, [...signed, 'expiresAt', ...COMMON]);
      const covered = table.deny(table.one(Token.ofText(request.token)), Date.parse(text(request.expiresAt)));
      return { outcome: covered ? 'OUTCOME_COVERED' : 'OUTCOME_REVOKED' };
    }
    const keeps = list(request.keeps ?? []);
    if (keeps.length > 8) throw new Refused('too_large', 'keeps: at most 8');
    const cutOff = (match: Match): Written => {
      const exempt = keeps.flatMap((keep) => this.keepOf(keep, now));
      return this.cutOff(match, now + 1, exempt, now);
    };
    const deny = (whom: Selector, token?: Token): Written => {
      if (keeps.length > 0) throw new NotImitatedError('keeps beside a token or a session');
      return this.deny(whom, now, token);
    };
    if (request.token === undefined) {
      if (request.scope !== undefined) throw new Refused('conflict', 'scope: only with a token');
      const match = this.matchOf(request);
      return ['jti', 'sid', table.sessionClaim].some((name) => name in match) ? deny(select(match)) : cutOff(match);
    }
    only('a Revoke by token', request, [...signed, 'scope', 'keeps', ...COMMON]);
    const token = this.see(Token.ofText(request.token));
    switch (request.scope ?? 'SCOPE_TOKEN') {
      case 'SCOPE_TOKEN':
        return longExpired(token, now) ? { outcome: 'OUTCOME_ALREADY_EXPIRED' } : deny(table.one(token), token);
      case 'SCOPE_SESSION':
        return deny(select(table.sessionOf(token) ?? missing('the token has no session to revoke by')));
      case 'SCOPE_SUBJECT':
        if (table.issued(token) === undefined) throw new Refused('lockout', LOCKOUT);
        return cutOff(table.userOf(token) ?? missing(NO_USER));
      default:
        throw new NotImitatedError('this scope of Revoke');
    }
  }

  block(body: unknown, now: number): Written {
    const request = read('Block', body, ['who', 'match', 'expiresAt']);
    const until = request.expiresAt === undefined ? Infinity : Date.parse(text(request.expiresAt));
    if (until !== Infinity && !(until > now && until <= now + 400 * DAY)) {
      throw new NotImitatedError('expiresAt beyond the next 400 days');
    }
    const match = this.matchOf(request);
    if (REASONS_TO_LOG_OUT.includes(request.reason)) {
      if (this.noneDated()) throw new NotImitatedError('a block that logs out tokens without iat');
      this.cutOff(match, now + 1, [], now);
    }
    const whom = select(match);
    const covered = (this.table.blocks.get(whom.key)?.until ?? 0) > until;
    if (!covered) this.table.blocks.set(whom.key, { whom, until });
    this.refuseVoid(request.who);
    return { outcome: covered ? 'OUTCOME_COVERED' : 'OUTCOME_REVOKED' };
  }

  unblock(body: unknown): Written {
    const { blocks } = this.table;
    const request = read('Unblock', body, ['who', 'match']);
    const { key } = select(this.matchOf(request));
    const uuids = (of: string): string => of.replace(/[\dA-F-]{36}/gi, (id) => id.toLowerCase());
    if ([...blocks.keys()].some((other) => other !== key && uuids(other) === uuids(key))) {
      throw new NotImitatedError('an Unblock with another spelling of the id');
    }
    if (!blocks.delete(key)) this.refuseVoid(request.who);
    return { outcome: 'OUTCOME_UNBLOCKED' };
  }

  /** Fails a stored write for a user whom no token can have. */
  private refuseVoid(who: unknown): void {
    if (isObject(who) && who.user !== undefined && this.matchesNobody(text(who.user))) {
      throw new Refused('void', 'no token seen has such a user');
    }
  }

  private endSessions(tokens: readonly Token[], now: number, refresh = tokens[1]): Written {
    const outcomes: string[] = [];
    let distinct: number | undefined;
    for (const token of tokens) {
      const session = this.table.sessionOf(token);
      if (session) outcomes.push(this.deny(select(session), now).outcome);
      else if (longExpired(token, now)) outcomes.push('OUTCOME_ALREADY_EXPIRED');
      else outcomes.push(this.deny(this.table.one(token), now, token).outcome);
      // A login in the same second would get the same token.
      if (!session && !token.by('jti')) distinct = Math.max(distinct ?? 0, Math.min(now, token.iat ?? now) + 1);
    }
    if (refresh && !this.table.sessionOf(refresh)) {
      // A rotation may have given its successors a session.
      outcomes.push(this.deny(select({ [this.table.sessionClaim]: this.rotation.familyOf(refresh) }), now).outcome);
    }
    const outcome = outcomes.find((one) => one === 'OUTCOME_REVOKED') ?? outcomes[0] ?? '';
    return { outcome, usableAfter: distinct && usableAfter(distinct) };
  }

  private endUser(token: Token, tokens: readonly Token[], userClaim: string, exempt: boolean, now: number): Written {
    const { table } = this;
    const userOf = (one: Token): Match | undefined => (userClaim ? one.by(userClaim) : table.userOf(one));
    const user = userOf(token) ?? missing(NO_USER);
    const own = tokens.filter((one) => select(userOf(one) ?? {}).key === select(user).key);
    const issued = own.map((one) => table.issued(one) ?? NaN);
    if (issued.includes(NaN)) throw new Refused('lockout', LOCKOUT);
    const newest = Math.max(now, ...issued);
    if (newest > now + 1000) throw new NotImitatedError('a logout with a token that is dated ahead of the clock');
    const written = this.cutOff(user, newest + 1, exempt ? own.flatMap((one) => this.exempt(one, now)) : [], now);
    if (own.length === tokens.length) return written;
    if (!exempt) this.endSessions(tokens.slice(1), now);
    throw new Refused('incomplete', 'refresh_token: it does not name the same user as the token');
  }

  private deny(whom: Selector, now: number, token?: Token): Written {
    const covered = this.table.deny(whom, this.table.endOf(now, token));
    return { outcome: covered ? 'OUTCOME_COVERED' : 'OUTCOME_REVOKED' };
  }

  private noneDated(): boolean {
    return this.dated.has(false) && !this.dated.has(true);
  }

  private cutOff(match: Match, before: number, keeps: readonly Selector[], now: number): Written {
    if (this.noneDated()) throw new Refused('lockout', LOCKOUT);
    this.table.cutoffs.push({ whom: select(match), before, keeps, end: this.table.endOf(now) });
    const blocked = this.table.blocked(new Token(match), now);
    return { outcome: 'OUTCOME_REVOKED', usableAfter: blocked ? undefined : usableAfter(before) };
  }

  private exempt(token: Token, now: number): Selector[] {
    if (this.table.revokes(token, now)) return [];
    const session = this.table.sessionOf(token);
    return [session ? select(session) : this.table.one(token)];
  }

  /** An exemption that matches no valid token is ignored. */
  private keepOf(keep: unknown, now: number): Selector[] {
    const { token, session, jti } = only('a keep', keep, ['token', 'verified', 'session', 'jti']);
    if (session !== undefined) return [select({ [this.table.sessionClaim]: writtenId('keep', session) })];
    if (jti !== undefined) return [select({ jti: writtenId('keep', jti) })];
    const kept = attempt(() => unexpired(Token.ofText(token), now));
    return kept instanceof Token ? this.exempt(kept, now) : [];
  }

  private matchOf({ who, match }: Record<string, unknown>): Match {
    if (who !== undefined && match !== undefined) throw new NotImitatedError('who beside match');
    if (who !== undefined) return this.matchOfWho(who, '');
    const { claims } = only('a match', match ?? missing('want a token, a match or who'), ['claims']);
    const entries = Object.entries(isObject(claims) ? claims : {});
    const odd = entries.find(([name]) => /^(token|header)\./.test(name) || isSessionFallback(name));
    if (odd) throw new NotImitatedError(`a match by ${odd[0]}`);
    if (entries.every(([name]) => name === 'iss')) throw new NotImitatedError('a write that needs a confirmation');
    if (entries.length > 4) throw new Refused('too_large', 'a match has at most four claims');
    return Object.fromEntries(entries.map(([name, id]) => [name, writtenId(name, id)]));
  }

  private matchOfWho(who: unknown, userClaim: string): Match {
    const claims: Match = {
      user: userClaim || this.table.userClaim,
      session: this.table.sessionClaim,
      client: 'client_id',
      tenant: 'tenant_id',
      issuer: 'iss',
    };
    const given = Object.entries(only('who', who, Object.keys(claims)));
    if (given.every(([role]) => role === 'issuer')) missing('who: want a user, a session, a client or a tenant');
    return Object.fromEntries(given.map(([role, id]) => [claims[role] ?? role, writtenId(claims[role] ?? role, id)]));
  }

  private matchesNobody(id: string): boolean {
    const users = [...this.users].filter((user) => user !== undefined);
    if (users.length === 0) return this.users.size > 0;
    return users.every((user) => /^[^@\s]+@[^@\s]+$/.test(user)) && (/^\d+$/.test(id) || UUID.test(id));
  }
}

const REASONS_TO_LOG_OUT: readonly unknown[] = [
  'REASON_CREDENTIAL_STOLEN',
  'REASON_TOKEN_REUSED',
  'REASON_PASSWORD_CHANGED',
  'REASON_USER_DELETED',
];

/** Members that change no verdict. */
const COMMON = ['reason', 'comment', 'options'];

function read(method: string, body: unknown, names: readonly string[]): Record<string, unknown> {
  const request = only(method, body, [...names, ...COMMON]);
  only('options', request.options ?? {}, ['ack']);
  return request;
}

/** Refuses a token as the verifier of a node does. */
export function unexpired(token: Token, now: number): Token {
  if (token.exp !== undefined && token.exp <= now) throw new Refused('expired', 'the token has expired');
  return token;
}

function missing(message: string): never {
  throw new Refused('missing', message);
}

export function attempt<T>(work: () => T): T | Refused {
  try {
    return work();
  } catch (error) {
    if (error instanceof Refused) return error;
    throw error;
  }
}
