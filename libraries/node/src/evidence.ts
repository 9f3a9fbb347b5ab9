import { add, later, NEVER, now, since, type Time } from './clock.js';
import { hasQuorum, type Sync } from './protocol.js';
import { type Cancel, timer } from './timers.js';
import type { Address } from './url.js';

/** An address is silent when one attempt has had so long, beyond the time for which the node may hold it, */
const SILENT_MS = 1000;

/** and the process has asked in vain for so long in all: one that has just woken needs new handshakes first. */
export const VAIN_MS = 2000;

/** The nodes may have come back while the process stood still, or did not ask, for longer than this. */
const GAP_MS = 1000;

/** An address must have been found down so lately, because checks do not wait for the others during an outage. */
const LIFE_MS = 4000;

/** Silence is counted in slices, and a stall uses up only one. */
const SLICE_MS = 100;

/** A lease wanes when it has become so much shorter. A node renews its own every 250 ms. */
const WANING_MS = 400;

/** A poll that is more overdue than this says more about this process than about the lease. */
const TIMELY_MS = 300;

/** One request to one address. */
export interface Attempt {
  /** Reports whether it is too early to take the address for silent. */
  needsTime(): boolean;
  /** Ends it without a result. */
  stop(): void;
  /** Ends it: the address has failed, or has answered without a quorum. */
  fail(error?: unknown): void;
}

/** Reports whether this process lacks the means to open a socket, which says nothing about a node. */
function isStarved(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const code = 'code' in error ? String(error.code) : '';
  return ['EMFILE', 'ENFILE', 'ENOMEM', 'ENOBUFS'].includes(code) || isStarved(error.cause);
}

/**
 * Evidence decides whether there is an outage. Without a lease, memory and an answer without a quorum count only then.
 * A short timeout, a pause of this process and a node that is behind are no evidence.
 */
export class Evidence {
  /** When each address was last found down. */
  private readonly down = new Map<Address, Time>();
  /** When the process last ran and was asking. */
  private asked = NEVER;
  /** Since when it has done so without a gap. */
  private awake = NEVER;
  /** For how long it has run and asked in vain. */
  private vainMs = 0;
  /** When a node last showed that there is no outage. Attempts compare its identity. */
  private ended = NEVER;
  /** The most that a lease had left when it arrived, since one last waned. */
  private usualMs = 0;
  /** Until then, a quorum may be only the rest of a lease that the nodes cannot renew. */
  private wanesUntil = NEVER;
  /** When a full lease would end, while the lease is short or withheld. */
  private fullUntil = NEVER;
  /** The run that has last set that time. */
  private limiter = '';

  constructor(private readonly addresses: () => readonly Address[]) {}

  /**
   * Reports whether a check that began at `began` may act on an outage. With a short lease or none, writes return
   * sooner. A fault that a full lease would have outlasted must not let them be missed.
   */
  holds(at: Time, began = at): boolean {
    return this.allDown(at, began) && since(this.fullUntil, at) >= 0;
  }

  allDown(at: Time, began = at): boolean {
    if (this.down.size === 0 || since(this.asked, at) > GAP_MS) return false;
    return this.addresses().every((address) => since(this.down.get(address) ?? NEVER, began) <= LIFE_MS);
  }

  take(sync: Sync, address: Address): void {
    const isNews = this.down.has(address) || !this.wanes(now());
    if (sync.behind || (hasQuorum(sync) && isNews)) this.end();
  }

  /** Takes the limit in the answer to a poll for the current lease, from the run that the poll has named. */
  takeLimit({ run, limit, leaseMs, quorumMs, recall }: Sync, sent: Time): void {
    if (limit && quorumMs > 0) {
      this.fullUntil = later(this.fullUntil, add(sent, quorumMs), now());
      this.limiter = run;
    }
    // A node that stops would end a full lease too. It cannot recall a withheld one, but names no limit any more.
    if (recall || (!limit && (leaseMs > 0 || run === this.limiter))) this.fullUntil = NEVER;
  }

  /** Takes the lease in the answer to a poll. If it begins to wane, the caller must ask the other addresses. */
  takeLease(sync: Sync, sent: Time, waitMs: number): 'wanes' | undefined {
    const leaseMs = sync.limit ? sync.quorumMs : sync.leaseMs;
    const at = now();
    const tookMs = since(sent, at);
    // The leases of a sidecar vary too much.
    if (!sync.cluster || leaseMs === 0 || tookMs > waitMs + TIMELY_MS) return undefined;
    const leftMs = leaseMs - tookMs;
    if (this.wanes(at)) {
      const isRenewed = since(this.wanesUntil, at) + leftMs > 0;
      if (!isRenewed) return undefined;
      this.end();
    }
    if (leftMs >= this.usualMs - WANING_MS) {
      this.usualMs = Math.max(this.usualMs, leftMs);
      return undefined;
    }
    this.noteAsking();
    // The time that the lease has lost was spent in vain, as far as the process ran.
    this.vainMs = Math.min(this.usualMs - leftMs, since(this.awake, at), VAIN_MS - SILENT_MS);
    this.usualMs = leftMs;
    this.wanesUntil = add(at, leftMs + WANING_MS);
    return 'wanes';
  }

  end(): void {
    this.forget();
    this.wanesUntil = NEVER;
    this.ended = now();
  }

  /**
   * Begins an attempt, which the node may hold for `holdMs`, in a call that has taken `spentMs` so far. Each has its
   * own timer, because an edge runtime ends a timer with its request.
   */
  attempt(address: Address, holdMs: number, spentMs = 0): Attempt {
    let last = this.noteAsking();
    const { awake } = this;
    let { ended, vainMs } = this;
    let callMs = spentMs;
    let silentMs = -holdMs;
    let spoiled = false;
    let sliceMs = 0;
    let cancel: Cancel | undefined;
    const stoodStill = (at: Time): boolean => since(last, at) > sliceMs + GAP_MS;
    const wait = (): void => {
      // A long poll wakes an idle process only if there is evidence to keep.
      sliceMs = this.down.size === 0 ? Math.max(SLICE_MS, -silentMs) : SLICE_MS;
      cancel = timer(sliceMs, count, true);
    };
    const count = (): void => {
      const at = this.noteAsking();
      if (stoodStill(at)) {
        spoiled = true;
        callMs = silentMs = sliceMs = 0;
      } else if (ended === this.ended) {
        vainMs += sliceMs;
      } else {
        // If other calls are answered while this one is overdue, only its connection is silent.
        spoiled ||= silentMs >= 0;
        vainMs = Math.min(sliceMs, since(this.ended, at));
      }
      callMs += sliceMs;
      silentMs += sliceMs;
      ({ ended } = this);
      last = at;
      if (!spoiled) {
        this.awake = awake; // A slice of a long poll is no gap.
        this.noteSilence(address, silentMs, vainMs, at);
      }
      wait();
    };
    wait();

    const stop = (): void => cancel?.();
    return {
      needsTime: () => {
        // Each call has the whole time, or a node that needs it would never end the evidence.
        if (silentMs < SILENT_MS || callMs < VAIN_MS) return true;
        return !spoiled && this.vainMs < VAIN_MS;
      },
      stop,
      fail: (error) => {
        stop();
        const at = this.noteAsking();
        const isOutdated = spoiled || ended !== this.ended || stoodStill(at);
        if (!isOutdated && !isStarved(error)) this.down.set(address, at);
      },
    };
  }

  private wanes(at: Time): boolean {
    return since(this.wanesUntil, at) < 0;
  }

  private noteSilence(address: Address, silentMs: number, vainMs: number, at: Time): void {
    this.vainMs = Math.max(this.vainMs, vainMs);
    if (silentMs >= SILENT_MS && this.vainMs >= VAIN_MS) this.down.set(address, at);
  }

  private noteAsking(): Time {
    const at = now();
    if (since(this.asked, at) > GAP_MS) {
      this.forget();
      this.awake = at;
    }
    return (this.asked = at);
  }

  private forget(): void {
    this.down.clear();
    this.vainMs = 0;
  }
}
