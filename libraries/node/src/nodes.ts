import { now, type Time } from './clock.js';
import type { Address } from './url.js';
import { messageOf } from './verdict.js';

/** The largest answer that is read. */
export const MAX_ANSWER = 4 << 20;

export interface Reply {
  readonly status: number;
  readonly body: string;
  /** The header Revokd-After. */
  readonly after: string;
  /** Closes the connection, so that a load balancer chooses again. */
  readonly hangUp: () => void;
}

export interface Post {
  readonly path: string;
  readonly body: string;
  /** Tells the node how long the caller waits. */
  readonly limitMs?: number | undefined;
  /** The call does not keep the process alive. */
  readonly background?: boolean;
}

/** Carries calls to a node: sockets in Node.js, `fetch` at the edge. */
export interface Transport {
  addresses(): readonly Address[];
  /** Calls `done` once, and never before it has returned. The result cancels the call. */
  post(address: Address, post: Post, done: (reply: Reply | Error) => void): () => void;
  close(): void;
}

export interface Tour<T> extends Post {
  /** For all nodes together. */
  readonly timeoutMs: number;
  /** How long a node may be silent before the next one is called too. */
  readonly patienceMs: number;
  /** The call of a silent node ends before the next one begins. */
  readonly alone?: boolean;
  /** Turns a reply into the result, or throws to go on with the next node. */
  read(reply: Reply, sent: Time, address: Address): T;
}

/** A call has failed, and has waited for its whole time. */
export class Silence extends Error {}

/** Nodes takes a call from node to node, beginning with the one that answered last. */
export class Nodes {
  private current = 0;
  private closed = false;

  constructor(private readonly transport: Transport) {}

  count(): number {
    return this.transport.addresses().length;
  }

  /** Calls each node at most once. A silent call goes on beside the next one, because its node may only be slow. */
  call<T>(tour: Tour<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.closed) throw new Error('the client is closed');
      const addresses = this.transport.addresses();
      const first = this.current;
      const running = new Map<Address, () => void>();
      const failures: string[] = [];
      let begun = 0;
      let patience: NodeJS.Timeout | undefined;

      const after = (ms: number, then: () => void): NodeJS.Timeout => {
        const timer = setTimeout(then, ms);
        return tour.background ? timer.unref() : timer;
      };
      const end = (): void => {
        clearTimeout(patience);
        clearTimeout(deadline);
        for (const cancel of running.values()) cancel();
      };
      const fail = (): void => {
        end();
        for (const { text } of running.keys()) failures.push(`${text}: no answer within ${tour.timeoutMs} ms`);
        this.current = (first + begun) % addresses.length;
        reject(new (running.size > 0 ? Silence : Error)(failures.join('; ')));
      };
      const next = (): void => {
        clearTimeout(patience);
        const index = (first + begun) % addresses.length;
        const address = addresses[index];
        if (begun === addresses.length || !address || this.closed) {
          if (running.size === 0) fail();
          return;
        }
        for (const [silent, cancel] of tour.alone ? running : []) {
          running.delete(silent);
          cancel();
          failures.push(`${silent.text}: no answer within ${tour.patienceMs} ms`);
        }
        if (++begun < addresses.length) patience = after(tour.patienceMs, next);
        const sent = now();
        const cancel = this.transport.post(address, tour, (reply) => {
          if (!running.delete(address)) return;
          try {
            if (reply instanceof Error) throw reply;
            resolve(tour.read(reply, sent, address));
            this.current = index;
            end();
          } catch (error) {
            failures.push(`${address.text}: ${messageOf(error)}`);
            next();
          }
        });
        running.set(address, cancel);
      };

      // Timers run before sockets are read. If the event loop was blocked, the answer may be there already.
      let deadline = after(tour.timeoutMs, () => (deadline = after(10, fail)));
      next();
    });
  }

  close(): void {
    this.closed = true;
    this.transport.close();
  }
}
