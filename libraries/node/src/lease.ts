import { add, later, NEVER, now, since, type Time } from './clock.js';
import type { Nodes } from './nodes.js';
import type { Sync } from './protocol.js';
import type { Address } from './url.js';

/** How long a release waits for its answer. */
const RELEASE_MS = 500;

export interface LeaseStatus {
  /** With `none`, each check asks a node, unless you have stated `maxLagMs`. */
  readonly lease: 'full' | 'short' | 'none';
  /** Why the lease is short or withheld: `expired`, `late`, `new`, `crowded`, `sidecar`, or on AWS Lambda `frozen`. */
  readonly limit: string | undefined;
}

/** Lease is a node's promise that no write returns before the follower has confirmed it, or the lease has run out. */
export class Lease {
  /** Whether the follower's polls ask for it. */
  wanted = false;
  /** Whether any node has granted one, so that the next does not take the process for new. */
  hadOne = false;
  until = NEVER;
  /** Why the latest answer had a short lease, or none. */
  limit: string | undefined;
  /** What was left of the lease in that answer when it arrived. It is undefined if there was none. */
  leftMs: number | undefined;
  /** Called when the node begins to withhold the lease. */
  onWithheld: ((limit: string) => void) | undefined;
  /** Resolves when all releases so far have ended. */
  released: Promise<unknown> | undefined;
  private id: string | undefined;
  /** The address that has granted it, or else was asked first. */
  private granter: Address | undefined;

  constructor(private readonly nodes: Nodes) {}

  holds(at: Time): boolean {
    return since(this.until, at) < 0;
  }

  hasId(id: string | undefined): boolean {
    return id !== undefined && id === this.id;
  }

  status(): LeaseStatus {
    const { limit } = this;
    if (this.leftMs === undefined || !this.holds(now())) return { lease: 'none', limit };
    return { lease: limit ? 'short' : 'full', limit };
  }

  /** Returns the id for a poll. */
  ask(): string | undefined {
    if (!this.wanted) return undefined;
    this.granter ??= this.nodes.current();
    return (this.id ??= randomHex(8));
  }

  /** Takes the answer to a poll with this id, after the state has taken its changes. */
  take(id: string, { leaseMs, limit, recall }: Sync, sent: Time, address: Address): void {
    if (id !== this.id) {
      // The release may have overtaken the poll.
      if (leaseMs > 0) this.send(id, address, false);
    } else if (recall) {
      this.granter = address;
      this.release();
    } else if (leaseMs > 0) {
      const at = now();
      this.hadOne = true;
      this.granter = address;
      this.until = later(this.until, add(sent, leaseMs), at);
      this.limit = limit;
      this.leftMs = leaseMs - since(sent, at);
    } else {
      if (limit && (limit !== this.limit || this.leftMs !== undefined)) this.onWithheld?.(limit);
      this.limit = limit;
      this.leftMs = undefined;
    }
  }

  /** Ends the lease, so that no write waits for it. `next` is the address to which the library is moving. */
  release({ exiting = false, next }: { exiting?: boolean; next?: Address | undefined } = {}): void {
    const { id, granter } = this;
    this.until = NEVER;
    this.id = this.granter = this.limit = this.leftMs = undefined;
    if (!id || !granter) return;
    // The granter may be out of reach, and another node passes the release on.
    for (const address of new Set([granter, next ?? this.nodes.current() ?? granter])) this.send(id, address, exiting);
  }

  private send(release: string, only: Address, exiting: boolean): void {
    const times = { timeoutMs: RELEASE_MS, patienceMs: RELEASE_MS };
    const call = this.nodes.call({ path: '/v1/sync', body: '{}', release, exiting, only, ...times, read: () => true });
    this.released = Promise.allSettled([this.released, call]).then(() => undefined);
  }
}

export function randomHex(size: number): string {
  const bytes = crypto.getRandomValues(new Uint8Array(size));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}
