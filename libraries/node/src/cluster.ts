import { add, NEVER, now, since, type Time } from './clock.js';
import { isObject, readRefusal } from './protocol.js';
import type { Settings } from './settings.js';
import type { Cancel } from './timers.js';
import type { Post, Reply, Transport } from './transport.js';
import type { Address } from './url.js';

/** What a single node answers to a call that demands a cluster. */
const MISDIRECTED = 421;

/** A single node counts so long after no other address has answered. */
const TRUST_MS = 5000;

/** The codes that say that nothing runs at an address. A resolver that fails says nothing. */
const ABSENT_CODES: readonly unknown[] = ['ECONNREFUSED', 'ENOTFOUND'];

type Done = (reply: Reply | Error) => void;

/** Cluster keeps a client with several addresses from believing a single node that is not of their cluster. */
export class Cluster {
  private seen = false;
  private readonly trustedUntil = new Map<Address, Time>();

  /** `forget` voids what a single node has said. */
  constructor(
    private readonly transport: Transport,
    private readonly warn: Settings['warn'],
    private readonly forget: () => void,
  ) {}

  /** Is `post` of the transport. `refused` gets a single node's words at once, because a probe may never end. */
  post(address: Address, post: Post, refused: (words: string) => void, done: Done): Cancel {
    const addresses = this.transport.addresses();
    if (addresses.length === 1) return this.transport.post(address, post, done);
    const trusted = !this.seen && since(this.trustedUntil.get(address) ?? NEVER, now()) < 0;
    let cancel = this.send(address, post, !trusted, (reply) => {
      if (reply instanceof Error || reply.status !== MISDIRECTED) {
        done(reply);
        return;
      }
      const error = new Error(readRefusal(reply).message);
      this.warn(`alone ${address.text}`, `${address.text}: ${error.message}`);
      if (trusted || this.seen) {
        done(error);
        return;
      }
      refused(error.message);
      const others = addresses.filter((other) => other !== address);
      cancel = this.probe(others, reply.body, (alone) => {
        if (!alone) {
          done(error);
          return;
        }
        this.trustedUntil.set(address, add(now(), TRUST_MS));
        cancel = this.post(address, post, refused, done);
      });
    });
    return () => {
      cancel();
    };
  }

  /** Finds out whether each address has nothing behind it, or the node that has answered with this body. */
  private probe(addresses: readonly Address[], body: string, done: (alone: boolean) => void): Cancel {
    let open = addresses.length;
    const cancel = (): void => {
      open = 0;
      for (const one of cancels) one();
    };
    const cancels = addresses.map((address) =>
      this.send(address, { path: '/v1/sync', body: '{}' }, true, (reply) => {
        if (open === 0) return; // A cancelled fetch still reports.
        const alone = reply instanceof Error ? isAbsent(reply) : reply.status === MISDIRECTED && reply.body === body;
        if (alone && --open > 0) return;
        cancel();
        done(alone);
      }),
    );
    return cancel;
  }

  private send(address: Address, post: Post, cluster: boolean, done: Done): Cancel {
    return this.transport.post(address, { ...post, cluster }, (reply) => {
      if (cluster && !this.seen && !(reply instanceof Error) && reply.status === 200) {
        this.seen = true;
        if (this.trustedUntil.size > 0) this.forget();
      }
      done(reply);
    });
  }
}

function isAbsent({ cause }: Error): boolean {
  return isObject(cause) && ABSENT_CODES.includes(cause.code);
}
