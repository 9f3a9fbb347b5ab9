// The calls for a renewal: a check that asks the voters first, and Rotate. See docs/guide/refresh.md.

import { now, since } from './clock.js';
import { isMisconfigured } from './nodes.js';
import { aboutClaims, aboutToken, isObject, readObject, readRefusal, text } from './protocol.js';
import { DAY, inRange, refuseOthers } from './settings.js';
import { isNotImitated } from './stand-in.js';
import { statement, unwrap } from './statement.js';
import type { Reply } from './transport.js';
import type { Address } from './url.js';
import { ACTIVE, EXPIRED, messageOf, REVOKED, unknown, type Verdict } from './verdict.js';
import { type Link, SILENT_MS, WRITE_MS } from './writes.js';

export interface NowOptions {
  /** With claims: `kid` of the token's header. */
  keyId?: string | undefined;
}

export interface RotateOptions extends NowOptions {
  /**
   * The rotation's grace: how long a spent token gets the same answer, unless its successor is spent. Pass the same
   * value in every call. 1 s to 400 days. Default: 30 s.
   */
  graceMs?: number | undefined;
}

/** The claims for the new tokens. */
export interface Next {
  readonly sid: string;
  readonly gen: number;
  readonly auth_time: number;
}

type Subject = { token: string; verified: true | undefined } | { claims: object; keyId: string | undefined };

export interface Judged {
  readonly verdict: Verdict;
  readonly next?: Next;
  /** After a reuse: the consistency token for the end of the session, and the node that has ended it. */
  readonly reused?: { readonly after: string; readonly address: Address };
}

export async function checkNow(link: Link, token: unknown, options: NowOptions, timeoutMs: number): Promise<Verdict> {
  refuseOthers(options, ['keyId']);
  const subject = subjectOf(token, options.keyId);
  if ('verdict' in subject) return subject;
  return (await ask(link, 'Check', { ...subject, freshness: 'FRESHNESS_NOW' }, timeoutMs, Infinity)).verdict;
}

export async function rotate(link: Link, token: unknown, options: RotateOptions, timeoutMs: number): Promise<Judged> {
  refuseOthers(options, ['keyId', 'graceMs']);
  const graceMs = inRange('graceMs', options.graceMs ?? 30_000, 1000, 400 * DAY);
  const subject = subjectOf(token, options.keyId);
  if ('verdict' in subject) return { verdict: subject };
  // A silent node may have spent the token. A call to the next one after the grace period would look like theft.
  return ask(link, 'Rotate', { ...subject, grace: `${(graceMs / 1000).toFixed(3)}s` }, timeoutMs, graceMs / 2);
}

/** Reports whether the node has no key, if its answer tells. Unlike a refused logout, this is not in the audit log. */
export function lacksKey({ nodes, outage }: Link, token: string, ms: number): Promise<boolean | undefined> {
  return nodes.call({
    path: '/revokd.v1.RevocationService/Check',
    body: JSON.stringify({ token }),
    timeoutMs: Math.min(ms, outage.shortMs),
    patienceMs: ms,
    read: (reply) => (reply.status === 200 ? false : readRefusal(reply).valueKind === 'unverified' || undefined),
  });
}

/** The whole token travels, because claims alone miss a revocation by the hash of its text. */
function subjectOf(given: unknown, keyId: string | undefined): Subject | Verdict {
  const token = unwrap(given);
  const question = isObject(token) ? aboutClaims(token, keyId) : aboutToken(token);
  if ('verdict' in question) return question;
  return isObject(token) ? { claims: token, keyId } : { token: text(token), verified: statement(given) };
}

/** Asks until a node has a majority, and again after a short outage. Only the test double makes it reject. */
async function ask(link: Link, method: string, request: object, timeoutMs: number, mostMs: number): Promise<Judged> {
  const { nodes, outage } = link;
  const { shortMs } = outage;
  const allMs = Math.min(Math.max(WRITE_MS, timeoutMs), mostMs, shortMs);
  // A reuse revokes, and so waits for leases. But another node needs time too.
  const leastMs = method === 'Rotate' ? Math.min(SILENT_MS, 0.6 * allMs) : 0;
  const patienceMs = Math.max(leastMs, Math.min(timeoutMs, allMs / 3));
  const began = now();
  return outage.within(allMs, async (patience) => {
    for (let spentMs = 0; ; ) {
      try {
        const judged = await nodes.call({
          path: `/revokd.v1.RevocationService/${method}`,
          body: JSON.stringify(request),
          deadline: method === 'Rotate' ? 0 : undefined,
          timeoutMs: allMs - spentMs,
          patienceMs,
          withinMs: mostMs - spentMs,
          read: (reply, _, address) => read(reply, method === 'Rotate' ? 'outcome' : 'verdict', address),
        });
        if (judged.next ?? judged.reused) outage.end();
        return judged;
      } catch (error) {
        if (isNotImitated(error)) throw error;
        if (shortMs === Infinity) outage.fail(error); // A short attempt does not prolong an outage.
        const recovered = shortMs === Infinity && (await patience.wait());
        spentMs = since(began, now());
        if (recovered && spentMs < allMs) continue;
        return { verdict: unknown('unanswered', messageOf(error), isMisconfigured(error)) };
      }
    }
  });
}

function read(reply: Reply, member: 'outcome' | 'verdict', address: Address): Judged {
  if (reply.status !== 200) {
    const { code, kind, message } = readRefusal(reply);
    if (code !== 'invalid_argument' && code !== 'failed_precondition') throw new Error(message);
    // The application has verified the token. If the node cannot, a setting is wrong, and that must log nobody out.
    return { verdict: kind === 'expired' ? EXPIRED : unknown(kind, message) };
  }
  const { [member]: word, next, receipt, unknownCause, hint } = readObject(reply.body);
  switch (word) {
    case 'VERDICT_ACTIVE':
      return { verdict: ACTIVE };
    case 'ROTATION_ROTATED':
    case 'ROTATION_REPEATED':
      return { verdict: ACTIVE, next: readNext(next) };
    case 'VERDICT_REVOKED':
    case 'ROTATION_REVOKED':
      return { verdict: REVOKED };
    case 'ROTATION_REUSED': {
      const after = reply.after || (isObject(receipt) ? text(receipt.after) : '');
      return { verdict: REVOKED, reused: { after, address } };
    }
  }
  if (unknownCause === 'stale' || unknownCause === 'not_ready') throw new Error('the node reaches no majority');
  return { verdict: unknownCause === 'expired' ? EXPIRED : unknown(text(unknownCause) || 'verdict', text(hint)) };
}

function readNext(next: unknown): Next {
  const { sid, gen, auth_time } = isObject(next) ? next : {};
  if (text(sid) && typeof gen === 'number' && typeof auth_time === 'number') return { sid: text(sid), gen, auth_time };
  throw new Error('the answer lacks the next claims; is this a revokd node?');
}
