import type { Checker } from './checker.js';
import { now, since } from './clock.js';
import type { PendingWrite } from './pending.js';
import { isObject, readObject } from './protocol.js';
import { type Judged, rotate, type RotateOptions } from './renewal.js';
import type { Settings } from './settings.js';
import { statement, unwrap } from './statement.js';
import { sleep } from './timers.js';
import { CLOSED, unknown, WriteError } from './verdict.js';
import { type Link, type Receipt, withKnownReason, write } from './writes.js';

/** An edge runtime may cancel a repeat together with its request. One that has not ended by now is given up. */
const ABANDONED_MS = 30_000;

/** Writer sees the writes of this process through: it makes them count here, and repeats those that get lost. */
export class Writer {
  private readonly running = new Set<Promise<unknown>>();
  private closing = false;

  constructor(
    private readonly link: Link,
    private readonly checker: Checker,
    private readonly settings: Settings,
  ) {
    checker.onLost = (lost) => {
      this.recover(lost);
    };
  }

  /** Whether a lost write is being repeated. */
  get repeating(): boolean {
    return [...this.checker.pending].some(({ repeated }) => repeated);
  }

  async write(method: string, request: object): Promise<Receipt> {
    if (this.closing) throw new WriteError(503, 'unanswered', CLOSED);
    const body = JSON.stringify(withKnownReason(request, this.settings.warn));
    return this.track(async () => {
      if (method === 'Unblock') await this.retireBlocks(body);
      const receipt = await this.send(method, body);
      await this.checker.seeWrites();
      return receipt;
    });
  }

  async rotate(token: unknown, options: RotateOptions): Promise<Judged> {
    if (this.closing) return { verdict: unknown('unanswered', CLOSED) };
    return this.track(async () => {
      const judged = await rotate(this.link, token, options, this.settings.timeoutMs);
      if (!judged.reused) return judged;
      const { after, address } = judged.reused;
      // Revoke takes no claims, so the end of their session cannot be repeated.
      const end = { token: unwrap(token), verified: statement(token), scope: 'SCOPE_SESSION' };
      const body = typeof end.token === 'string' ? JSON.stringify(end) : undefined;
      this.checker.moveTo(address);
      if (after) await this.checker.wrote(after, 'Revoke', body);
      await this.checker.seeWrites();
      return judged;
    });
  }

  /** Refuses new writes, and returns those that are running. */
  close(): Promise<unknown>[] {
    this.closing = true;
    return [...this.running];
  }

  private async track<T>(work: () => Promise<T>): Promise<T> {
    const promise = work();
    this.running.add(promise);
    try {
      return await promise;
    } finally {
      this.running.delete(promise);
    }
  }

  private async send(method: string, body: string): Promise<Receipt> {
    const { checker, link } = this;
    const { timeoutMs, warn } = this.settings;
    // A repeated Unblock could undo a later block.
    const kept = method === 'Unblock' ? undefined : body;
    const stored = new Set<string>();
    const { receipt, address } = await write(link, method, body, timeoutMs, (after) => stored.add(after)).catch(
      async (error: unknown) => {
        if (error instanceof WriteError && typeof error.cause === 'string') {
          warn('write', `${error.message}: ${error.cause}`);
        } else if (error instanceof WriteError) {
          // The handler's response may go to a closed connection. Other messages of the node may quote the body.
          const why = error.unverified ? error.message : 'For a token, revokd doctor says why';
          warn(`refused ${error.kind}`, `a write was refused: ${error.kind}. ${why}`);
        }
        for (const after of stored) await checker.wrote(after, method, kept);
        throw error;
      },
    );
    for (const { kind, message } of receipt.notes) warn(kind, `${kind}: ${message}`);
    checker.moveTo(address);
    if (receipt.after) await checker.wrote(receipt.after, method, kept);
    return receipt;
  }

  /** Keeps a repeat of a pending Block from undoing this Unblock. */
  private async retireBlocks(unblock: string): Promise<void> {
    const target = targetOf(unblock);
    const blocks = (): PendingWrite[] =>
      [...this.checker.pending].filter(({ method, body }) => method === 'Block' && body && targetOf(body) === target);
    // This polls, because requests in an edge runtime must share no promise.
    while (blocks().some(({ repeated }) => repeated && since(repeated, now()) < ABANDONED_MS)) await sleep(20);
    for (const block of blocks()) block.body = undefined;
  }

  private recover(lost: readonly PendingWrite[]): void {
    if (this.closing) return;
    const due = new Map<PendingWrite, string>();
    for (const write of lost) {
      if (write.repeated) {
        if (since(write.repeated, now()) >= ABANDONED_MS) this.giveUp(write, 'its repeat has not ended');
      } else if (write.body === undefined) this.giveUp(write, 'it cannot be repeated safely');
      else due.set(write, write.body);
    }
    if (due.size > 0) this.settings.log(`the nodes have lost writes of this process, so it repeats them: ${due.size}`);
    for (const [write, body] of due) void this.track(() => this.repeat(write, body));
  }

  private async repeat(write: PendingWrite, body: string): Promise<void> {
    write.repeated = now();
    try {
      await this.send(write.method, body);
      this.checker.pending.delete(write);
    } catch (error) {
      // The node's message may quote the body.
      this.giveUp(write, `its repeat has failed (${error instanceof WriteError ? error.kind : 'error'})`);
    }
  }

  private giveUp(write: PendingWrite, why: string): void {
    this.checker.pending.delete(write);
    const what = write.method === 'Unblock' ? 'an unblock' : 'a revocation';
    const time = new Date(write.noted.wall).toISOString();
    this.settings.log(`error: ${what} is lost: the nodes lack the ${write.method} of ${time}, and ${why}`);
  }
}

/** Returns whom a Block or an Unblock means, whatever the order of the members. */
function targetOf(body: string): string {
  const { who, match } = readObject(body);
  return JSON.stringify([who, match], (_, value: unknown) =>
    isObject(value) ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value,
  );
}
