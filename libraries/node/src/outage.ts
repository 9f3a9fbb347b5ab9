import { NEVER, now, since, type Time } from './clock.js';
import type { Evidence } from './evidence.js';
import { Failure } from './nodes.js';
import type { Settings } from './settings.js';
import { sleep, timeout } from './timers.js';
import { needsNode, type Verdict } from './verdict.js';

/** Enough for the restart of a node. */
const YOUNG_MS = 5000;

/** An idle process sees no recovery, so a failure after so long a pause begins a new outage. */
const IDLE_MS = 60_000;

/** A node answers a logout only when a new login works, so it may be silent that much longer. */
export const LOGOUT_WAIT_MS = 2000;

const PROBE_MS = 100;
const POLL_MS = 50;
const MAX_WAITING = 1024;

/** A call that fails although probes succeed has a fault of its own. */
const MAX_RETRIES = 3;

/** One outage. It has its own counts, because an edge runtime may cancel a call before that has cleaned up. */
interface Window {
  readonly began: Time;
  failed: Time;
  permanent: boolean;
  waiting: number;
  /** When the running probe began. */
  probing: Time;
}

/** The waiting of one call. */
export interface Patience {
  /** Its deadline has passed. */
  over: boolean;
  onOver?: () => void;
  /** After a failed attempt: waits for the end of the outage, and reports whether to ask again. */
  wait(): Promise<boolean>;
}

/** Outage lets calls wait while the nodes have only just gone. See docs/contributing/sync.md. */
export class Outage {
  /** False for the test double and for a closed client. */
  waits = true;
  /** The follower's latest call has timed out. */
  silent = false;
  private window: Window | undefined;
  private ends = 0;

  /** `probe` makes a call that reports to `fail` or `answered`. */
  constructor(
    private readonly settings: Settings,
    private readonly evidence: Evidence,
    private readonly probe: () => Promise<unknown>,
  ) {}

  get active(): boolean {
    return this.window !== undefined;
  }

  /** Whether calls have given up waiting, and one has failed lately. */
  private get old(): boolean {
    const { window } = this;
    return window !== undefined && !this.isYoung(window) && since(window.failed, now()) <= IDLE_MS;
  }

  /** The time for the only attempt of a write or a renewal in an old outage. At other times it is Infinity. */
  get shortMs(): number {
    return this.old && !this.window?.permanent ? this.settings.timeoutMs + LOGOUT_WAIT_MS : Infinity;
  }

  /** Notes a call that has failed at all addresses. */
  fail(error: unknown): void {
    const at = now();
    if (!this.window || since(this.window.failed, at) > IDLE_MS) {
      this.window = { began: at, failed: at, permanent: false, waiting: 0, probing: NEVER };
    }
    this.window.failed = at;
    this.window.permanent = !(error instanceof Failure) || error.denied;
  }

  /** Notes a fresh answer, with or without a quorum. It ends the waiting. */
  answered(): void {
    if (this.window) this.ends++;
    this.window = undefined;
    this.silent = false;
  }

  /** Notes a confirmed write. */
  end(): void {
    this.answered();
    this.evidence.end();
  }

  /** Runs a call that waits no longer than `ms` from now. */
  async within<T>(ms: number, call: (patience: Patience) => Promise<T>): Promise<T> {
    let retries = 0;
    const patience: Patience = { over: false, wait: async () => ++retries <= MAX_RETRIES && this.wait(patience) };
    const expire = (): void => {
      patience.over = true;
      patience.onOver?.();
    };
    const cancel = timeout(ms, expire, true);
    try {
      return await call(patience);
    } finally {
      cancel();
    }
  }

  /** Repeats a check that is unknown because of a young outage, or for want of evidence of one. */
  check(ask: () => Promise<Verdict>): Promise<Verdict> {
    const { deadlineMs } = this.settings;
    return this.within(deadlineMs ?? YOUNG_MS, async (patience) => {
      let { ends } = this;
      let verdict = await ask();
      const awaitRetry = async (): Promise<boolean> => {
        if ('unsettled' in verdict) {
          if (!patience.over) await sleep(POLL_MS);
          return !patience.over;
        }
        const metOutage = this.active || this.ends !== ends;
        return metOutage && patience.wait();
      };
      while (needsNode(verdict) && (await awaitRetry())) {
        ends = this.ends;
        verdict = await new Promise<Verdict>((resolve, reject) => {
          if (deadlineMs !== undefined) patience.onOver = resolve.bind(undefined, verdict);
          ask().then(resolve, reject);
        });
      }
      return verdict;
    });
  }

  /** Each call has a timer of its own, because requests in an edge runtime must share no promise. */
  private async wait(patience: Patience): Promise<boolean> {
    const { window, ends } = this;
    const willing = (): boolean => this.waits && !patience.over;
    if (!window) return willing();
    if (window.waiting >= MAX_WAITING) return false;
    window.waiting++;
    while (this.ends === ends && willing() && this.isYoung(window)) {
      void this.probeOnce(window);
      await sleep(POLL_MS);
    }
    window.waiting--;
    return this.ends !== ends && willing();
  }

  private isYoung({ began, permanent }: Window): boolean {
    return !permanent && since(began, now()) < Math.max(YOUNG_MS, this.settings.timeoutMs);
  }

  private async probeOnce(window: Window): Promise<void> {
    // An older probe was cancelled with its request.
    if (since(window.probing, now()) < this.settings.timeoutMs + 2 * PROBE_MS) return;
    window.probing = now();
    await sleep(PROBE_MS, true);
    const needed = window === this.window && window.waiting > 0 && this.isYoung(window);
    if (needed) await this.probe().catch(() => undefined);
    window.probing = NEVER;
  }
}
