import { now, since, type Time } from './clock.js';
import type { Cluster } from './cluster.js';
import { type Attempt, Evidence, VAIN_MS } from './evidence.js';
import { hasQuorum, isObject, readSync, text, withKeylessHeader } from './protocol.js';
import { isNotImitated } from './stand-in.js';
import { type Cancel, timeout, timer } from './timers.js';
import type { Post, Reply, Transport } from './transport.js';
import type { Address } from './url.js';
import { CLOSED, messageOf, NO_URL } from './verdict.js';

export interface Tour<T> extends Post {
  /** For all nodes together. Like `patienceMs`, it counts only time in which the process runs. */
  readonly timeoutMs: number;
  /** How long a node may be silent before the next one is called too. */
  readonly patienceMs: number;
  /** The first node may hold the call so long, which is added to both times. */
  readonly waitMs?: number;
  /** Its attempts are evidence of an outage, unless `read` returns or ends the evidence. */
  readonly gathers?: boolean;
  /** While this is true, the call outlasts `timeoutMs` until it is known whether its nodes are silent. */
  persists?(): boolean;
  /** The call of a silent node ends before the next one begins. */
  readonly alone?: boolean;
  /** The first node loses its patience when another becomes the current one, once its request can no longer begin. */
  readonly follows?: boolean;
  /** No node is called later than this after the first, stalls included. */
  readonly withinMs?: number;
  /** Calls this node only, and leaves the current one as it is. */
  readonly only?: Address;
  /** Turns a reply into the result, or throws to go on with the next node. */
  read(reply: Reply, sent: Time, address: Address, first: boolean): T;
  /** Where the next call begins if this one fails. Default: at the first node that was not called. */
  resume?(): Address | 'next' | undefined;
}

/** How often a call may try the only address of a cluster. */
const LANES = 4;

/** For how long a node's time is extrapolated. */
const CLOCK_LIFE_MS = 60_000;

/** The time for a write to begin, at first: a proxy may give up on a frozen node before the timeout. */
const WINDOW_MS = 1000;

/** After that time, a write looks so often whether the library has left its node. */
const FOLLOW_MS = 100;

/** A call that outlasts its timeout looks so often whether it may end. */
const PERSIST_MS = 50;

/** The codes of OpenSSL and Node.js for a certificate that fails verification. */
const CERTIFICATE_CODE = /CERT|UNABLE_TO_VERIFY|INVALID_CA|INVALID_PURPOSE|PATH_LENGTH/;

/** A call has failed at all addresses. Any other error of a call means that there are no addresses. */
export class Failure extends Error {
  /** It has waited for its whole time. */
  silent = false;
  /** Each address has refused the credential, or has a certificate that fails verification. */
  denied = false;
  /** No URL is set, and no node has ever answered at the default address. */
  unset = false;
}

/** Whether a call has failed because of a setting. */
export function isMisconfigured(error: unknown): boolean {
  return !(error instanceof Failure) || error.denied || error.unset;
}

function isDenial(reply: Reply | Error): boolean {
  if (reply instanceof Error) return isObject(reply.cause) && CERTIFICATE_CODE.test(text(reply.cause.code));
  return reply.status === 401 || reply.status === 403;
}

/** Nodes takes a call from node to node, beginning with the current one. */
export class Nodes {
  /** Called when another node becomes the current one. */
  onMove: (() => void) | undefined;
  /** A node has said that it has peers, and no call has failed for good since. */
  clustered = false;
  readonly evidence = new Evidence(() => this.candidates());
  closed = false;
  private lanes: readonly Address[] | undefined;
  private readonly clocks = new WeakMap<Address, { readonly ms: number; readonly arrived: number }>();
  private index = 0;
  private reached = false;

  constructor(
    private readonly transport: Transport,
    private readonly cluster: Cluster,
  ) {}

  /** It throws if the URL cannot be had. */
  addresses(): readonly Address[] {
    return this.transport.addresses();
  }

  /** Reports whether a call can go on to another node. */
  hasOthers(): boolean {
    return this.addresses().length > 1 || this.clustered;
  }

  mayBeBalanced(): boolean {
    return this.clustered && this.addresses().length === 1;
  }

  /** Returns the address at which calls begin. It throws if the URL cannot be had. */
  current(): Address | undefined {
    return this.all()[this.index];
  }

  moveTo(address: Address): void {
    this.move(this.all().indexOf(address));
  }

  noteTime(address: Address, ms: number): void {
    if (ms > 0) this.clocks.set(address, { ms, arrived: now().mono });
  }

  /** Calls the nodes in turn. A silent call goes on beside the next one, because its node may only be slow. */
  call<T>(tour: Tour<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.closed) throw new Failure(CLOSED);
      const only = tour.only ?? (this.hasOthers() ? undefined : this.current());
      const addresses = only ? [only] : this.all();
      const { waitMs = 0, withinMs = Infinity, background } = tour;
      const timeoutMs = waitMs + tour.timeoutMs;
      const first = only ? 0 : this.index;
      const stated = withKeylessHeader(tour.body);
      const began = now();
      const running = new Map<Address, { readonly cancel: Cancel; readonly attempt: Attempt | undefined }>();
      const failures = new Set<string>();
      let begun = 0;
      let denials = 0;
      let patience: Cancel | undefined;
      let following: Cancel | undefined;

      const end = (nextIndex: number): void => {
        patience?.();
        following?.();
        deadline();
        for (const { cancel, attempt } of running.values()) {
          cancel();
          attempt?.stop();
        }
        running.clear();
        // A call from before a move must not undo it.
        if (!only && this.index === first) this.move(nextIndex % addresses.length);
      };
      const fail = (): void => {
        for (const { text } of running.keys()) failures.add(`${text}: no answer within ${timeoutMs} ms`);
        const unset = !this.reached && addresses[0]?.assumed === true;
        if (unset) failures.add(`that is the default address, because ${NO_URL}`);
        const facts = { silent: running.size > 0, denied: denials === addresses.length, unset };
        reject(Object.assign(new Failure([...failures].join('; ')), facts));
        const resume = tour.resume?.();
        end(resume === 'next' ? first + 1 : resume ? addresses.indexOf(resume) : first + begun);
      };
      const expire = (): void => {
        const isEarly = [...running.values()].some(({ attempt }) => attempt?.needsTime());
        if (isEarly && tour.persists?.()) deadline = timer(PERSIST_MS, expire, background);
        else fail();
      };
      const mayCall = (at: Time): boolean => !this.closed && since(began, at) < withinMs;
      const post = (address: Address, index: number, sent: Time, wasLate = false): void => {
        const note = (failure: string): void => void failures.add(`${address.text}: ${failure}`);
        const isLast = (index + 1) % addresses.length === first;
        const leftMs = (): number => (isLast ? timeoutMs - since(began, now()) : tour.patienceMs - since(sent, now()));
        const due = (): number => this.deadline(address, Math.min(leftMs(), wasLate ? Infinity : WINDOW_MS));
        const request = { ...tour, ...stated, deadline: tour.deadline === 0 ? due() : tour.deadline };
        const holdMs = index === first ? waitMs : 0;
        const attempt = tour.gathers ? this.evidence.attempt(address, holdMs, since(began, sent)) : undefined;
        const cancel = this.cluster.post(address, request, note, (reply) => {
          if (!running.delete(address)) return;
          attempt?.stop();
          if (!(reply instanceof Error) && tour.deadline === 0 && !wasLate && Number(reply.time) > 0) {
            following?.(); // The second request may begin until the patience ends.
            this.noteTime(address, Number(reply.time));
            post(address, index, sent, true);
            return;
          }
          if (reply instanceof Error && since(sent, now()) > timeoutMs && mayCall(now())) {
            // The process may have stalled, and a node closes a connection on which nothing comes.
            following?.();
            post(address, index, now());
            return;
          }
          try {
            if (reply instanceof Error) throw reply;
            if (reply.status === 200) this.reached = true;
            resolve(tour.read(reply, sent, address, index === first));
            end(index);
          } catch (error) {
            attempt?.fail(error);
            note(messageOf(error));
            if (isDenial(reply)) denials++;
            if (isNotImitated(error)) reject(error);
            next();
          }
        });
        running.set(address, { cancel, attempt });
      };
      const next = (at = now()): void => {
        patience?.();
        following?.();
        const index = (first + begun) % addresses.length;
        const address = addresses[index];
        if (begun === addresses.length || !address || !mayCall(at)) {
          if (running.size === 0) fail();
          return;
        }
        for (const [silent, { cancel }] of tour.alone ? running : []) {
          running.delete(silent);
          cancel();
          failures.add(`${silent.text}: no answer within ${tour.patienceMs} ms`);
        }
        begun++;
        if (begun < addresses.length) patience = timeout(tour.patienceMs, next, background, begun === 1 ? waitMs : 0);
        if (tour.follows && begun === 1 && addresses.length > 1) following = timeout(WINDOW_MS, follow);
        post(address, index, at);
      };
      const follow = (): void => {
        if (this.index === first) following = timer(FOLLOW_MS, follow);
        else next();
      };

      let deadline = timeout(tour.timeoutMs, expire, background, waitMs);
      next(began);
    });
  }

  /** Asks all addresses but one, side by side and only for the evidence. */
  probeOthers(own: Address): void {
    const read = (reply: Reply, _: Time, address: Address): void => {
      const sync = readSync(reply, 0);
      this.evidence.take(sync, address);
      if (!hasQuorum(sync)) throw new Error('the node reaches no quorum');
    };
    const probe = { path: '/v1/sync', body: '{}', background: true, gathers: true, read };
    for (const only of this.all()) {
      if (only !== own) this.call({ ...probe, only, timeoutMs: VAIN_MS, patienceMs: VAIN_MS }).catch(() => undefined);
    }
  }

  /** Returns the addresses that a call tries. */
  private candidates(): readonly Address[] {
    return this.hasOthers() ? this.all() : this.all().slice(this.index, this.index + 1);
  }

  /** The only address of a cluster may be a load balancer. It counts as several, each with connections of its own. */
  private all(): readonly Address[] {
    const addresses = this.addresses();
    const [address] = addresses;
    if (!address || addresses.length > 1) return addresses;
    return (this.lanes ??= Array.from({ length: LANES }, () => ({ ...address })));
  }

  /** Returns the node's time in so many milliseconds, or 0 if unknown. It errs on the early side. */
  private deadline(address: Address, inMs: number): number {
    const { ms, arrived } = this.clocks.get(address) ?? { ms: 0, arrived: -Infinity };
    const age = now().mono - arrived;
    return age >= 0 && age < CLOCK_LIFE_MS ? Math.floor(ms + age + inMs) : 0;
  }

  private move(index: number): void {
    if (index === this.index) return;
    this.index = index;
    this.onMove?.();
  }
}
