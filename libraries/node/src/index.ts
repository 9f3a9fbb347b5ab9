import type { SecureContextOptions } from 'node:tls';
import { Client, type Status } from './client.js';
import { findUrl, isFrozen, newName } from './environment.js';
import { atExit } from './exit.js';
import { withoutFilter } from './filter/status.js';
import { Filter } from './filter.js';
import { Follower } from './follower.js';
import type { Logout, Save } from './password.js';
import type { Question } from './protocol.js';
import { Queue } from './queue.js';
import { type Options, settingsOf } from './settings.js';
import { Sockets } from './sockets.js';
import { Survey } from './survey.js';
import type { Verdict } from './verdict.js';
import type { Receipt } from './writes.js';

export * from './api.js';
export { type Loaded, type Names, Rows, type RowsOptions } from './rows.js';

const CUT_SHORT =
  'the process ends during a password change, so a login with the old password may be valid: await close() first';

/** The limits that the log explains. With `new`, each job of a worker would add a line. */
const REASONS = new Map([
  ['late', 'its polls keep coming late, as when the event loop is blocked. The lease returns when they are prompt'],
  ['crowded', 'the node has too many holders of leases'],
  ['sidecar', 'the sidecar has no lease to share'],
]);

export interface RevokdOptions extends Options {
  /** A file with the URL. Default: REVOKD_URL_FILE. */
  urlFile?: string | undefined;
  /** `ca` replaces the authority of the URL. `cert` and `key` are a client certificate. All are contents, not paths. */
  tls?: SecureContextOptions | undefined;
  /**
   * With false the process holds no lease, so each check asks a node, unless you state `maxLagMs`. Default: true. On
   * AWS Lambda the follower takes no lease.
   */
  follower?: boolean | undefined;
}

/**
 * Asks a node once about each token, and remembers the verdict until the node voids it. A busy client loads a filter,
 * which answers for most new tokens. A check sees every write that has returned, unless no address has a quorum. Make
 * one for a process.
 */
export class Revokd extends Client {
  private readonly queue: Queue;
  private readonly follower: Follower;
  private readonly follows: boolean;
  private readonly name: string;
  private readonly frozen = isFrozen();

  /** It does no I/O. */
  constructor(options: RevokdOptions = {}) {
    const settings = settingsOf(options, ['urlFile', 'tls', 'follower']);
    const name = newName();
    super(new Sockets(findUrl(options.url, options.urlFile), options.tls, name), settings);
    this.name = name;
    this.follows = options.follower ?? true;
    const { checker } = this.real;
    checker.lease.onWithheld = (limit) => {
      const why = REASONS.get(limit);
      if (why) settings.warn(`lease ${limit}`, `${name} gets no lease, so each check asks a node (${limit}): ${why}`);
    };
    if (settings.filter !== false && this.follows) checker.filter = new Filter(settings);
    const survey = new Survey(this.real, settings.timeoutMs);
    this.queue = new Queue(checker);
    this.follower = new Follower(checker, settings, survey, (question) => this.queue.ask(question));
  }

  override status(): Status {
    const { name, frozen } = this;
    const status = { ...super.status(), following: this.follower.running, name, ...(frozen && { limit: 'frozen' }) };
    if (!status.filter || this.follows) return status;
    return { ...status, filter: withoutFilter('loading', 'the filter needs the follower, which is turned off') };
  }

  override close(): Promise<void> {
    this.follower.close();
    return super.close();
  }

  /** @internal */
  override change(save: Save, logout: Logout): Promise<Receipt> {
    const change = super.change(save, logout);
    const cancel = atExit(this.settings.log.bind(undefined, CUT_SHORT));
    change.then(cancel, cancel);
    return change;
  }

  protected override ask(question: Question, after: string): Promise<Verdict> {
    return after ? super.ask(question, after) : this.queue.ask(question);
  }

  protected watch(question: Question, callback: () => Promise<void>): () => void {
    return this.follower.watch(question, callback);
  }

  protected used(): void {
    if (this.follows) this.follower.hold(this.frozen);
  }
}
