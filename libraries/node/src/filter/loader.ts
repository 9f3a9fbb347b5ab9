import { add, since, type Time } from '../clock.js';
import { count, isObject, malformed, text } from '../protocol.js';
import { MAX_BYTES, Table } from './table.js';

const NO_FILTER = 'the answer has no filter: let the proxy before the node pass the header Revokd-Filter on';

/** The pause after a node has sent no filter, or a malformed one. */
const RETRY_MS = 60_000;

export interface Refusal {
  readonly state: 'role' | 'too_large' | 'unsupported';
  readonly reason: string;
  readonly until: Time;
}

/** Loader gets the table of one state from the node, and keeps it up to date. */
export class Loader {
  table: Table | undefined;
  /** Why the latest answer had no filter. */
  refusal: Refusal | undefined;
  /** The node has more to send at once. */
  more = false;
  private next: Table | undefined;

  /** Reports whether calls go without the header. */
  rests(at: Time): boolean {
    return this.refusal !== undefined && since(this.refusal.until, at) < 0;
  }

  /** Returns its parameters of the header. With `loads` the call may bring a page. */
  parameters(loads: boolean, at: Time): string[] {
    const { table, next } = this;
    const parameters = table ? [`position=${table.position}`] : [];
    if (loads && next) parameters.push(`offset=${next.offset}`, `id=${next.id}`);
    else if (loads && (!table || table.isDue(at))) parameters.push('offset=0');
    return parameters;
  }

  /** Takes the member `filter` of the answer to a call with the header. */
  take(json: unknown, sent: Time): void {
    try {
      this.refusal = this.read(json, sent);
    } catch {
      this.refusal = refusal('unsupported', 'the node has sent a malformed filter', sent);
    }
    if (this.refusal) this.table = this.next = undefined;
    this.more = !this.refusal && isObject(json) && json.more === true;
  }

  private read(json: unknown, sent: Time): Refusal | undefined {
    if (json === undefined) return refusal('unsupported', NO_FILTER, sent);
    if (!isObject(json)) malformed();
    const { unavailable, page } = json;
    if (unavailable !== undefined) {
      const state = unavailable === 'role' || unavailable === 'too_large' ? unavailable : 'unsupported';
      return refusal(state, text(json.message) || 'the node offers no filter', sent, count(json.retry_ms ?? RETRY_MS));
    }

    if (json.from !== undefined) this.readChanges(json);
    if (page === undefined) return undefined;
    if (!isObject(page)) malformed();
    if (count(page.size) > MAX_BYTES) return refusal('too_large', 'a filter has at most 64 MiB', sent);
    this.readPage(page, sent);
    return undefined;
  }

  private readChanges({ from, to, added }: Record<string, unknown>): void {
    const { table } = this;
    if (!table || count(from) > table.position) return;
    if (to !== undefined) table.extend(added, count(to));
    if (table.overfull || (to === undefined && from === table.position)) this.table = undefined;
  }

  private readPage(page: Record<string, unknown>, sent: Time): void {
    const next = count(page.offset) === 0 ? new Table(page, sent) : this.next;
    this.next = undefined;
    if (!next?.append(page)) return;
    if (next.complete) this.table = next;
    else this.next = next;
  }
}

function refusal(state: Refusal['state'], reason: string, sent: Time, retryMs = RETRY_MS): Refusal {
  return { state, reason, until: add(sent, retryMs) };
}
