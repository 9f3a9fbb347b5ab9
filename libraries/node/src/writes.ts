import { backoff, type Time } from './clock.js';
import type { Nodes } from './nodes.js';
import { LOGOUT_WAIT_MS, type Outage } from './outage.js';
import { isObject, list, readObject, readRefusal, text } from './protocol.js';
import { refuseOthers, type Settings } from './settings.js';
import { isNotImitated } from './stand-in.js';
import { statement, unwrap, type VerifiedToken } from './statement.js';
import { sleep } from './timers.js';
import type { Reply } from './transport.js';
import type { Address } from './url.js';
import { messageOf, ownFault, WriteError } from './verdict.js';

/** The id of a user or a session. */
export type Id = string | number | bigint;

/** What "log out everywhere" exempts. A token with a session exempts the whole session. */
export type Keep = string | VerifiedToken | { session: Id } | { jti: string };

const REASONS = [
  'logout',
  'password_changed',
  'user_deleted',
  'user_suspended',
  'token_reused',
  'credential_stolen',
  'client_disabled',
  'tenant_disabled',
  'key_compromised',
  'issuer_compromised',
  'privileges_changed',
  'administrative',
  'reinstated',
] as const;

export type Reason = (typeof REASONS)[number];

/** A literal must be a Reason. Only a value of the type `string` is left to the run time. */
type Spelled<R extends string> = string extends R ? R : Lowercase<R> extends Reason ? R : Reason;

export interface WriteOptions<R extends string = string> {
  /** For the audit. One that is no Reason is left out with a warning. */
  reason?: Spelled<R> | undefined;
  comment?: string | undefined;
  /** Which nodes must have the write on disk. Default: a majority. */
  ack?: 'local' | 'quorum' | 'all' | undefined;
  /** The code of a WriteError that asks for it. */
  confirmation?: string | undefined;
}

export interface LogoutOptions<R extends string = Reason> extends WriteOptions<R> {
  /**
   * The refresh token of the same login. It can be left out if both tokens have the same `sid`. The node needs its key,
   * unless it is `verified`, or the logout is by a request whose verifier accepts this token too.
   */
  refreshToken?: string | VerifiedToken | null | undefined;
}

export interface WhoOptions<R extends string = string> extends WriteOptions<R> {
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
  /** The text for the header Revokd-After. A check that gets it sees this write even with `maxLagMs`. */
  readonly after: string;
  /** After "log out everywhere": new tokens are accepted from this time on. */
  readonly usableAfter: Date | undefined;
  /** Advice from the node, for example that the write may match no token. */
  readonly notes: readonly Note[];
}

/** A receipt, and the node that gave it. */
interface Confirmed {
  readonly receipt: Receipt;
  readonly address: Address;
}

/** The nodes, and what is known of their outage. */
export interface Link {
  readonly nodes: Nodes;
  readonly outage: Outage;
}

const ROUNDS = 5;
/** A node that is not ready gets about ten seconds. */
const START_ROUNDS = 14;

/** How long a call may take that waits for disks or for other nodes. */
export const WRITE_MS = 10_000;

/** A write can wait 2.6 s for the lease of a dead process, so its node counts as silent only after this time. */
export const SILENT_MS = 3500;

/** A logout may wait for a new login as well. */
const LOGOUT_SILENT_MS = 4000;

/** Returns the members that all writes have. `more` names the other options of this one. */
export function common<R extends string>(options: WriteOptions<R>, ...more: string[]): object {
  refuseOthers(options, ['reason', 'comment', 'ack', 'confirmation', ...more]);
  const { comment, ack, confirmation } = options;
  const reason: unknown = options.reason;
  return {
    reason: reason ? `REASON_${text(reason).toUpperCase().replace(/^REASON_/, '')}` : undefined,
    comment,
    options: { ack: ack && `ACK_LEVEL_${ack.toUpperCase()}`, confirmation },
  };
}

/** Leaves out a reason that the node would refuse, because the tokens would then live on. */
export function withKnownReason(request: object, warn: Settings['warn']): object {
  const { reason, ...rest } = request as { reason?: unknown };
  if (typeof reason !== 'string' || REASONS.some((name) => reason === `REASON_${name.toUpperCase()}`)) return request;
  if (reason !== 'REASON_UNSPECIFIED') warn('reason', `${reason} is left out: want one of ${REASONS.join(', ')}`);
  return rest;
}

/** A missing id must not be left out of the request, which would then mean more tokens. */
export function idOf(name: string, id: unknown): string {
  if (typeof id === 'string' && id !== '') return id;
  if (typeof id === 'bigint' || Number.isSafeInteger(id)) return String(id);
  if (typeof id === 'number')
    throw new WriteError(400, 'malformed', `${name}: this number may be rounded: pass a string`);
  throw new WriteError(400, 'missing', `${name}: want a string that is not empty, or a whole number`);
}

export function tokenOf(name: string, given: unknown): string {
  const token = unwrap(given);
  if (typeof token === 'string' && token !== '') return token;
  throw new WriteError(400, 'missing', `${name}: want the text of a token`);
}

export function keepOf(keep: unknown): object {
  const verified = statement(keep);
  if (verified || !isObject(keep)) return { token: tokenOf('keep', keep), ...(verified && { verified }) };
  return 'session' in keep ? { session: idOf('keep', keep.session) } : { jti: idOf('keep', keep.jti) };
}

/**
 * Carries a write out. A repeated write goes unchanged and gets a later cutoff, which is the safe one. `stored` gets
 * the Revokd-After of each refusal whose write is in force nevertheless.
 */
export async function write(
  { nodes, outage }: Link,
  method: string,
  body: string,
  checkMs: number,
  stored: (after: string) => void,
): Promise<Confirmed> {
  // Beside a second node's later cutoff, the first node's answer would not mean that a new login works.
  const alone = method === 'Logout';
  const { shortMs } = outage;
  const loginMs = alone && readObject(body).scope !== 'LOGOUT_SCOPE_SESSION' ? LOGOUT_WAIT_MS : 0; // after a cutoff
  const silentMs = alone ? Math.max(LOGOUT_SILENT_MS, loginMs + 3 * checkMs) : Math.max(SILENT_MS, checkMs);
  const patienceMs = Math.min(silentMs, shortMs / 2);
  const timeoutMs = Math.min(Math.max(WRITE_MS, alone ? 3 * patienceMs : patienceMs), shortMs);
  const short = shortMs < Infinity;
  // A node that would have to wait longer says so at once, and the logout is not repeated.
  const limitMs = alone ? Math.ceil(short && !nodes.hasOthers() ? timeoutMs : patienceMs) : undefined;
  const post = { path: `/revokd.v1.RevocationService/${method}`, body, limitMs, deadline: 0, follows: true };
  let held = false; // a node has the write, so this is no outage
  let rounds = ROUNDS;
  let kind = 'unanswered';

  const read = (reply: Reply, _: Time, address: Address): Confirmed | WriteError => {
    if (reply.status === 200) return { receipt: readReceipt(reply), address };
    const refusal = readRefusal(reply);
    kind = refusal.kind;
    if (reply.after) stored(reply.after);
    held ||= reply.after !== '' || kind === 'ack';
    if (kind === 'not_ready') rounds = START_ROUNDS;
    if (kind === 'ack') rounds = 1; // this node has the write, and only another node can do better
    if (reply.status >= 500 || reply.time || kind === 'busy' || kind === 'rate') throw new Error(refusal.message);
    const status = refusal.code === 'invalid_argument' ? 400 : 503;
    const error = new WriteError(status, kind, refusal.message, refusal.confirmation);
    if (refusal.valueKind === 'unverified') error.unverified = true;
    return error;
  };

  return outage.within(timeoutMs, async (patience) => {
    for (let round = 1; ; round++) {
      const result = await nodes.call({ ...post, timeoutMs, patienceMs, alone, read }).catch((error: unknown) => {
        if (isNotImitated(error)) throw error;
        // A short attempt does not prolong an outage, or a slow cluster would never get a longer one.
        if (!held && !short) outage.fail(error);
        return messageOf(error);
      });
      if (result instanceof WriteError) throw result;
      if (typeof result !== 'string') {
        outage.end();
        return result;
      }
      const recovered = !held && !short && (await patience.wait());
      if (recovered) continue;
      if (short || round >= rounds || patience.over) {
        const message = `the write is not confirmed (${kind}), but may have been carried out${ownFault(result)}`;
        throw new WriteError(503, kind, message, undefined, { cause: result });
      }
      await sleep(backoff(Math.min(round - 1, 5)));
    }
  });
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
