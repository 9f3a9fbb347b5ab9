import { now } from './clock.js';
import type { Core } from './core.js';
import { isHealthy, readSync } from './protocol.js';
import { type Cancel, timer } from './timers.js';
import type { Address } from './url.js';

/** The first survey comes after one to two times this pause. */
const FIRST_MS = 10_000;
const LONGEST_MS = 600_000;

/** A near node has at most twice the shortest round trip, plus this. */
const NEAR_MS = 5;

/** The order in which this process prefers near nodes. It is drawn once, so that a process settles on one node. */
const ranks = new Map<string, number>();

/** Survey spreads processes over the healthy nodes near them. It runs beside the follower, and holds up no call. */
export class Survey {
  private pauseMs = firstPause();
  private running = false;
  /** Its identity tells a survey that it has been overtaken by a move or a stop. */
  private planned: Cancel | undefined;

  constructor(
    private readonly core: Pick<Core, 'nodes' | 'checker'>,
    private readonly timeoutMs: number,
  ) {
    core.nodes.onMove = () => {
      this.pauseMs = firstPause();
      this.plan();
    };
  }

  start(): void {
    this.running = true;
    this.plan();
  }

  stop(): void {
    this.running = false;
    this.plan();
  }

  /** Measures all nodes, and moves to the preferred one. */
  async run(): Promise<void> {
    const { planned } = this;
    const best = await this.choose().catch(() => undefined);
    if (this.planned !== planned) return;
    this.pauseMs = Math.min(2 * this.pauseMs, LONGEST_MS);
    this.plan();
    if (best && best !== this.core.nodes.current()) this.core.checker.moveTo(best);
  }

  private plan(): void {
    this.planned?.();
    this.planned = this.running ? timer(this.pauseMs, () => void this.run(), true) : undefined;
  }

  private async choose(): Promise<Address | undefined> {
    const addresses = this.core.nodes.addresses();
    if (addresses.length === 1) return undefined;
    const trips = await Promise.all(
      addresses.map(async (address) => {
        // The first call pays for the connection.
        const connected = (await this.roundTrip(address)) < Infinity;
        return { address, ms: connected ? await this.roundTrip(address) : Infinity };
      }),
    );
    const nearMs = 2 * Math.min(...trips.map(({ ms }) => ms)) + NEAR_MS;
    const near = trips.filter(({ ms }) => ms < Infinity && ms <= nearMs).map(({ address }) => address);
    return near.sort((a, b) => rankOf(a) - rankOf(b))[0];
  }

  /** Returns Infinity for a node that is not healthy. */
  private roundTrip(only: Address): Promise<number> {
    const { timeoutMs } = this;
    return this.core.nodes
      .call({
        path: '/v1/sync',
        body: '{}',
        background: true,
        only,
        timeoutMs,
        patienceMs: timeoutMs,
        read: (reply, sent) => {
          const sync = readSync(reply, 0);
          this.core.nodes.evidence.take(sync, only);
          return isHealthy(sync) ? now().mono - sent.mono : Infinity;
        },
      })
      .catch(() => Infinity);
  }
}

function firstPause(): number {
  return FIRST_MS * (1 + Math.random());
}

function rankOf({ text }: Address): number {
  const rank = ranks.get(text) ?? Math.random();
  ranks.set(text, rank);
  return rank;
}
