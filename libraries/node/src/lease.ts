import { add, later, NEVER, now, since, type Time } from './clock.js';
import type { Nodes } from './nodes.js';
import type { Sync } from './protocol.js';
import type { Address } from './url.js';

/** How long a release waits for its answer. */
const RELEASE_MS = 500;

/** Lease is a node's promise that no write returns before the follower has confirmed it, or the lease has run out. */
export class Lease {
  /** Whether the follower's polls ask for it. */
  wanted = false;
  until = NEVER;
  /** Resolves when all releases so far have ended. */
  released: Promise<unknown> | undefined;
  private id: string | undefined;
  /** The address that has granted it, or else was asked first. */
  private granter: Address | undefined;

  constructor(private readonly nodes: Nodes) {}

  holds(at: Time): boolean {
    return since(this.until, at) < 0;
  }

  /** Returns the id for a poll. */
  ask(): string | undefined {
    if (!this.wanted) return undefined;
    this.granter ??= this.nodes.current();
    return (this.id ??= randomId());
  }

  /** Takes the answer to a poll with this id, after the state has taken its changes. */
  take(id: string, { leaseMs, recall }: Sync, sent: Time, address: Address): void {
    if (id !== this.id) {
      // The release may have overtaken the poll.
      if (leaseMs > 0) this.send(id, address, false);
    } else if (recall) {
      this.granter = address;
      this.release();
    } else if (leaseMs > 0) {
      this.granter = address;
      this.until = later(this.until, add(sent, leaseMs), now());
    }
  }

  /** Ends the lease, so that no write waits for it. `next` is the address to which the library is moving. */
  release({ exiting = false, next }: { exiting?: boolean; next?: Address | undefined } = {}): void {
    const { id, granter } = this;
    this.until = NEVER;
    this.id = this.granter = undefined;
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

function randomId(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(8)), (byte) => byte.toString(16).padStart(2, '0')).join('');
}
