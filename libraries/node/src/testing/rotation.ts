import { Refused } from './refusals.js';
import { select, SLACK_MS, type Table, usableAfter } from './table.js';
import { Token } from './tokens.js';

/** Rotation spends the refresh tokens of the double. */
export class Rotation {
  /** For each issuer and session: the newest generation, the second in which it was first issued, and its end. */
  private readonly marks = new Map<string, { readonly gen: number; readonly second: number; readonly end: number }>();
  private readonly families = new Map<string, string>();

  constructor(private readonly table: Table) {}

  rotate(token: Token, graceMs: number, now: number): object {
    const { table } = this;
    const gen = integerOf(token, 'gen', 2 ** 31 - 2) ?? 0;
    const authTime = integerOf(token, 'auth_time', 2 ** 32 - 1);
    const sid = Object.values(table.sessionOf(token) ?? {})[0] ?? this.familyOf(token);
    const session = { sid, [table.sessionClaim]: sid };
    const login = authTime === undefined ? Infinity : authTime * 1000;
    const { verdict, cause, hint } = table.judge(token, now, login);
    const inSession = new Token({ ...token.claims, ...session }, token.signed);
    if (verdict === 'revoked' || table.revokes(inSession, now, login)) return { outcome: 'ROTATION_REVOKED' };
    if (verdict !== 'active') return { outcome: 'ROTATION_UNKNOWN', unknownCause: cause ?? verdict, hint };

    const key = JSON.stringify([token.id('iss'), sid]);
    const second = Math.floor(now / 1000);
    const held = this.marks.get(key);
    const end = Math.max(held?.end ?? 0, table.endOf(now, token) + graceMs);
    const mark = held && gen < held.gen && now <= held.end + SLACK_MS ? held : { gen: gen + 1, second, end };
    if (gen < mark.gen - 1 || second - mark.second > Math.ceil(graceMs / 1000)) {
      for (const name of Object.keys(session)) table.deny(select({ [name]: sid }), table.endOf(now));
      return { outcome: 'ROTATION_REUSED' };
    }
    this.marks.set(key, mark);

    // A cutoff that has exempted this token by its jti must not revoke the successor.
    const successor = new Token({ ...inSession.claims, jti: undefined }, '');
    const began = authTime ?? Math.floor((table.issued(token) ?? mark.second * 1000) / 1000);
    const next = { sid, gen: mark.gen, auth_time: Math.max(began, usableAfter(table.cutoffFor(successor)) / 1000) };
    return { outcome: mark === held ? 'ROTATION_REPEATED' : 'ROTATION_ROTATED', next };
  }

  /** A token without a session begins one. A real node derives its id from a hash. */
  familyOf(token: Token): string {
    const name = token.id('jti') ?? token.signed;
    if (name === undefined) throw new Refused('missing', 'claims: want a session claim or a jti');
    const key = JSON.stringify([token.id('iss'), name]);
    const sid = this.families.get(key) ?? `double-family-${this.families.size + 1}`;
    this.families.set(key, sid);
    return sid;
  }
}

function integerOf({ claims }: Token, name: string, most: number): number | undefined {
  const value = claims[name];
  if (value === undefined) return undefined;
  if (typeof value !== 'number' || !Number.isInteger(value)) throw new Refused('malformed', `${name}: want an integer`);
  if (value < 0 || value > most) throw new Refused('out_of_range', `${name}: want an integer from 0 to ${most}`);
  return value;
}
