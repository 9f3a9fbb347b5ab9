import { add, since, type Time } from '../clock.js';
import { count, isObject, malformed, text } from '../protocol.js';
import { MAX_BYTES, Table } from './table.js';

const NO_FILTER = 'the answer has no filter: let the proxy before the node pass the header Revokd-Filter on';
const NO_ROOM = 'the filter needs more than twice the option memory: raise that, or set the option filter to true';

/** The pause after a node has sent no filter, or a malformed one. */
const RETRY_MS = 60_000;

/** An automatic filter first asks for a download at this count. */
const FIRST_NEEDS = 256;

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
  /** The new tokens since the latest first page. Each has needed a call, or would have without the table. */
  calls = 0;
  private needs = FIRST_NEEDS;
  private next: Table | undefined;

  /** Only an automatic filter has `room`: the most bytes that it takes. */
  constructor(private readonly room?: number) {}

  /** Whether an automatic filter has yet to get its first page. */
  get dormant(): boolean {
    return this.room !== undefined && !this.table && !this.next;
  }

  /** Reports whether calls go without the header. */
  rests(at: Time): boolean {
    return this.refusal !== undefined && since(this.refusal.until, at) < 0;
  }

  /** Returns its parameters of the header. With `loads` the call may bring a page, and reports `cleared`. */
  parameters(loads: boolean, at: Time, leased: boolean, cleared: number): string[] {
    const { table, next, calls, room } = this;
    const parameters = table ? [`position=${table.position}`] : [];
    if (!loads) return parameters;
    if (table && cleared > 0) parameters.push(`cleared=${cleared}`);
    if (next) return [...parameters, `offset=${next.offset}`, `id=${next.id}`];
    if (table && !table.isDue(at)) return parameters;
    if (room === undefined) parameters.push('offset=0');
    else if (leased && calls >= this.needs) parameters.push('offset=0', `calls=${calls}`, `room=${room}`);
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
    // Nobody has asked for an automatic filter, so its refusal must not make the follower pause, and writes with it.
    this.more = this.refusal ? this.room !== undefined : isObject(json) && json.more === true;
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
    if (json.needs !== undefined) this.needs = count(json.needs);
    if (page === undefined) return undefined;
    if (!isObject(page)) malformed();
    if (count(page.size) > MAX_BYTES) return refusal('too_large', 'a filter has at most 64 MiB', sent);
    if (count(page.size) > (this.room ?? Infinity)) return refusal('too_large', NO_ROOM, sent);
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
    const first = count(page.offset) === 0;
    if (first) this.calls = 0;
    if (first && this.table && this.table.bytes + count(page.size) > (this.room ?? Infinity)) this.table = undefined;
    const next = first ? new Table(page, sent) : this.next;
    this.next = undefined;
    if (!next?.append(page)) return;
    if (next.complete) this.table = next;
    else this.next = next;
  }
}

function refusal(state: Refusal['state'], reason: string, sent: Time, retryMs = RETRY_MS): Refusal {
  return { state, reason, until: add(sent, retryMs) };
}
