// One HTTP call to one node. nodes.ts chooses the node, and fails over.

import type { Address } from './url.js';

/** The largest answer that is read. */
export const MAX_ANSWER = 4 << 20;

export interface Reply {
  readonly status: number;
  readonly body: string;
  /** The header Revokd-After. */
  readonly after: string;
  /** The header Revokd-Time: the node's clock, if it has refused a write as late. */
  readonly time?: string | undefined;
  /** Closes the connection, so that a load balancer chooses again. */
  readonly hangUp: () => void;
}

export interface Post {
  readonly path: string;
  readonly body: string;
  /** Tells the node how long the caller waits. */
  readonly limitMs?: number | undefined;
  /**
   * The time after which the node must not begin this write, by its own clock. A late cutoff would end the user's next
   * login. A Tour (nodes.ts) has 0, and each node gets WINDOW_MS. If it refuses that as late, it gets the rest of its
   * turn.
   */
  readonly deadline?: number | undefined;
  /** Sends the header Revokd-Cluster, which a single node refuses. */
  readonly cluster?: boolean;
  /** The header Revokd-Filter. */
  readonly filter?: string | undefined;
  /** The header Revokd-Verified-If-Keyless. */
  readonly ifKeyless?: string;
  /** A transport that cannot hang up asks a node without a quorum to do so. */
  readonly reconnects?: boolean;
  /** The header Revokd-Lease. */
  readonly lease?: string | undefined;
  /** The header Revokd-Had-Lease, which goes with it. */
  readonly hadLease?: boolean;
  /** The header Revokd-Release. */
  readonly release?: string;
  /** The process may end before a new connection is open. */
  readonly exiting?: boolean;
  /** The call does not keep the process alive. */
  readonly background?: boolean;
}

/** Carries calls to a node: sockets in Node.js, `fetch` at the edge. */
export interface Transport {
  addresses(): readonly Address[];
  /** Calls `done` once, and never before it has returned. The result cancels the call. */
  post(address: Address, post: Post, done: (reply: Reply | Error) => void): () => void;
  /** Ends the connections, if they belong to this client. */
  close?(): void;
}
