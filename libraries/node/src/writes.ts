import { backoff, sleep } from './clock.js';
import type { Nodes, Reply } from './nodes.js';
import { isObject, list, readObject, readRefusal, text } from './protocol.js';
import { refuseOthers } from './settings.js';
import { messageOf, WriteError } from './verdict.js';

/** The id of a user or a session. */
export type Id = string | number | bigint;

/** What "log out everywhere" spares. A token with a session keeps the whole session. */
export type Keep = string | { session: Id } | { jti: string };

export interface WriteOptions {
  /** For the audit, such as `logout` or `password_changed`. */
  reason?: string | undefined;
  comment?: string | undefined;
  /** Which nodes must have the write on disk. Default: a majority. */
  ack?: 'local' | 'quorum' | 'all' | undefined;
  /** The code of a WriteError that asks for it. */
  confirmation?: string | undefined;
}

export interface WhoOptions extends WriteOptions {
  /** Needed if the node knows several issuers. */
  issuer?: string | undefined;
}

export interface Note {
  readonly kind: string;
  readonly message: string;
}

export interface Receipt {
  /** `revoked`, `covered`, `already_expired` or `unblocked`. */
  readonly outcome: string;
  /** The text for the header Revokd-After. A check that gets it does not miss this write. */
  readonly after: string;
  /** After "log out everywhere": new tokens are accepted from this time on. */
  readonly usableAfter: Date | undefined;
  /** Advice from the node, for example that the write may match no token. */
  readonly notes: readonly Note[];
}

const ROUNDS = 5;
/** A node that is not ready gets about ten seconds. */
const START_ROUNDS = 14;

/** How long a call may take that waits for disks or for other nodes. */
export const WRITE_MS = 10_000;

/** Returns the members that all writes have. `more` names the other options of this one. */
export function common(options: WriteOptions, ...more: string[]): object {
  refuseOthers(options, ['reason', 'comment', 'ack', 'confirmation', ...more]);
  const { reason, comment, ack, confirmation } = options;
  return {
    reason: reason && `REASON_${reason.toUpperCase()}`,
    comment,
    options: { ack: ack && `ACK_LEVEL_${ack.toUpperCase()}`, confirmation },
  };
}

/** A missing id must not be left out of the request, which would then mean more tokens. */
export function idOf(name: string, id: unknown): string {
  if (typeof id === 'string' && id !== '') return id;
  if (typeof id === 'bigint' || Number.isSafeInteger(id)) return String(id);
  if (typeof id === 'number')
    throw new WriteError(400, 'malformed', `${name}: this number may be rounded: pass a string`);
  throw new WriteError(400, 'missing', `${name}: want a string that is not empty, or a whole number`);
}

export function tokenOf(name: string, token: unknown): string {
  if (typeof token === 'string' && token !== '') return token;
  throw new WriteError(400, 'missing', `${name}: want the text of a token`);
}

export function keepOf(keep: unknown): object {
  if (!isObject(keep)) return { token: tokenOf('keep', keep) };
  return 'session' in keep ? { session: idOf('keep', keep.session) } : { jti: idOf('keep', keep.jti) };
}

/** Carries a write out. A repeated write goes unchanged and gets a later cutoff, which is the safe one. */
export async function write(nodes: Nodes, method: string, request: object, patienceMs: number): Promise<Receipt> {
  const post = { path: `/revokd.v1.RevocationService/${method}`, body: JSON.stringify(request) };
  const timeoutMs = Math.max(WRITE_MS, patienceMs);
  let rounds = ROUNDS;
  let kind = 'unanswered';

  const read = (reply: Reply): Receipt | WriteError => {
    if (reply.status === 200) return readReceipt(reply);
    const refusal = readRefusal(reply);
    kind = refusal.kind;
    if (kind === 'not_ready') rounds = START_ROUNDS;
    if (kind === 'ack') rounds = 1; // this node has the write, and only another node can do better
    if (reply.status >= 500 || kind === 'busy' || kind === 'rate') throw new Error(refusal.message);
    return new WriteError(refusal.code === 'invalid_argument' ? 400 : 503, kind, refusal.message, refusal.confirmation);
  };

  const began = performance.now();
  for (let round = 1; ; round++) {
    const result = await nodes.call({ ...post, timeoutMs, patienceMs, read }).catch(messageOf);
    if (result instanceof WriteError) throw result;
    if (typeof result !== 'string') return result;
    if (round >= rounds || performance.now() - began >= timeoutMs) {
      throw new WriteError(503, kind, `the write is not confirmed, but may have been carried out: ${result}`);
    }
    await sleep(backoff(Math.min(round - 1, 5)));
  }
}

function readReceipt(reply: Reply): Receipt {
  const { outcome, usableAfter, receipt, notes } = readObject(reply.body);
  if (!text(outcome).startsWith('OUTCOME_')) throw new Error('the answer has no outcome; is this a revokd node?');
  return {
    outcome: text(outcome).slice('OUTCOME_'.length).toLowerCase(),
    after: reply.after || (isObject(receipt) ? text(receipt.after) : ''),
    usableAfter: usableAfter ? new Date(text(usableAfter)) : undefined,
    notes: list(notes ?? [])
      .filter(isObject)
      .map(({ kind, message }) => ({ kind: text(kind), message: text(message) })),
  };
}
