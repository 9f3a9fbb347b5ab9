import { Checker } from './checker.js';
import { backoff } from './clock.js';
import { Cluster } from './cluster.js';
import { Nodes } from './nodes.js';
import { Outage } from './outage.js';
import type { Settings } from './settings.js';
import { sleep, timeout } from './timers.js';
import type { Transport } from './transport.js';
import { UnknownError } from './verdict.js';
import { Writer } from './writer.js';

/** Core has all that a client knows about one set of nodes. A client gets another one for each test with the double. */
export class Core {
  readonly nodes: Nodes;
  readonly outage: Outage;
  readonly checker: Checker;
  readonly writer: Writer;
  closed = false;

  constructor(
    readonly transport: Transport,
    settings: Settings,
  ) {
    const cluster = new Cluster(transport, settings.warn, () => {
      this.checker.begin();
    });
    this.nodes = new Nodes(transport, cluster);
    this.outage = new Outage(settings, this.nodes.evidence, () => this.checker.sync([], '', 0));
    this.checker = new Checker(this.nodes, this.outage, settings);
    this.writer = new Writer(this, this.checker, settings);
  }

  /** Asks until a node gives a fresh answer. With 0 it asks once. */
  ready(timeoutMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      let over = false;
      let reason = `no answer within ${timeoutMs} ms`;
      const fail = (): void => {
        over = true;
        reject(new UnknownError('unanswered', `no node is ready: ${reason}`));
      };
      const cancel = timeoutMs > 0 ? timeout(timeoutMs, fail) : undefined;
      const ask = async (): Promise<void> => {
        for (let failures = 0; !over; failures++) {
          const outcome = await this.checker.sync([], '', 0).catch(() => undefined);
          if (outcome?.fresh && !outcome.behind) return;
          reason = this.checker.lastError ?? reason;
          if (timeoutMs === 0 || this.closed) fail();
          else await sleep(backoff(Math.min(failures, 3)), true);
        }
      };
      void ask().then(resolve).finally(cancel);
    });
  }

  /** Without running writes, no check passes once it has returned its promise. */
  async close(): Promise<void> {
    const running = this.writer.close();
    if (running.length > 0) await Promise.allSettled(running);
    this.closed = true;
    this.outage.waits = false;
    this.checker.begin();
    this.nodes.closed = true;
    const { released } = this.checker.lease;
    if (released) await released;
    this.transport.close?.();
  }
}
