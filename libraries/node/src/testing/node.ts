import { isObject, list, readObject, text } from '../protocol.js';
import { withoutKey } from './keyless.js';
import { NotImitatedError, only, Refused } from './refusals.js';
import { attempt, Revocations, unexpired, type Written } from './revocations.js';
import { Rotation } from './rotation.js';
import { type Judgement, type NodeOptions, Table } from './table.js';
import { Token } from './tokens.js';

/** The consistency token of every write. One node in memory holds each write at once. */
const AFTER = 'double';

export interface Answered {
  readonly status: number;
  readonly body: object;
  /** After a logout: when a new login works, in Unix milliseconds. */
  readonly holdUntil?: number | undefined;
}

/** MemoryNode answers the library as a node with `--jwt-secret-file` or `--no-issuer`, but verifies no signature. */
export class MemoryNode {
  private readonly table: Table;
  private readonly revocations: Revocations;
  private readonly rotation: Rotation;

  constructor(private readonly options: NodeOptions) {
    this.table = new Table(options);
    this.rotation = new Rotation(this.table);
    this.revocations = new Revocations(this.table, this.rotation);
  }

  /** `method` is `sync`, or one of RevocationService. */
  answer(method: string, body: unknown, now: number, ifKeyless = ''): Answered {
    this.table.evict(now);
    const request = this.options.noIssuer ? withoutKey(body, ifKeyless.split(',')) : body;
    const answer = attempt(() => this.call(method, request, now));
    return answer instanceof Refused ? refusal(400, answer.code, answer) : answer;
  }

  private call(method: string, request: unknown, now: number): Answered {
    switch (method) {
      case 'sync':
        return { status: 200, body: this.sync(request, now) };
      case 'Check':
        return { status: 200, body: this.check(request, now) };
      case 'Rotate':
        return { status: 200, body: this.rotate(request, now) };
      case 'Logout': {
        const written = this.revocations.logout(request, now);
        return { ...receipt(written), holdUntil: (request as { noWait?: true }).noWait ? 0 : written.usableAfter };
      }
      case 'Revoke':
        return receipt(this.revocations.revoke(request, now));
      case 'Block':
        return receipt(this.revocations.block(request, now));
      case 'Unblock':
        return receipt(this.revocations.unblock(request));
      default:
        throw new NotImitatedError(`the method ${method}`);
    }
  }

  /** No answer has keep_ms, so the library remembers nothing. */
  private sync(request: unknown, now: number): object {
    const { tokens, after } = only('sync', request, ['run', 'position', 'tokens', 'after']);
    const holds = list(after ?? []).every((texts) => text(texts).split(',').every((one) => one.trim() === AFTER));
    const answers = list(tokens ?? []).map((question): Judgement => {
      const { signed, payload } = only('a token of sync', question, ['signed', 'payload', 'key_id']);
      const token = attempt(() => (signed ? Token.ofSigned(text(signed)) : new Token(readObject(text(payload)))));
      if (token instanceof Refused) return { verdict: 'unknown', cause: token.kind, hint: token.message };
      return this.table.judge(this.revocations.see(token), now);
    });
    return { run: 'double', position: 0, changed: [], fresh_ms: Number.MAX_SAFE_INTEGER, holds, answers };
  }

  private check(body: unknown, now: number): object {
    const request = only('Check', body, ['token', 'verified', 'claims', 'keyId', 'freshness']);
    const { verdict, cause, hint } = this.table.judge(this.tokenOf(request, now), now);
    if (verdict === 'active' || verdict === 'revoked') return { verdict: `VERDICT_${verdict.toUpperCase()}` };
    return { verdict: 'VERDICT_UNKNOWN', unknownCause: cause ?? verdict, hint };
  }

  private rotate(body: unknown, now: number): object {
    const request = only('Rotate', body, ['token', 'verified', 'claims', 'keyId', 'grace']);
    const graceMs = 1000 * parseFloat(text(request.grace) || '30s');
    return { ...this.rotation.rotate(this.tokenOf(request, now), graceMs, now), receipt: { after: AFTER } };
  }

  private tokenOf({ token, claims }: Record<string, unknown>, now: number): Token {
    return this.revocations.see(isObject(claims) ? new Token(claims) : unexpired(Token.ofText(token), now));
  }
}

function receipt({ outcome, usableAfter }: Written): Answered {
  const time = usableAfter && new Date(usableAfter).toISOString().replace('.000Z', 'Z');
  return { status: 200, body: { outcome, usableAfter: time, receipt: { after: AFTER } } };
}

export function refusal(status: number, code: string, { kind, message, unverified }: Refused): Answered {
  const debug = { kind, ...(unverified && { field: unverified, valueKind: 'unverified' }) };
  return { status, body: { code, message, details: [{ debug }] } };
}
