// The variant for edge runtimes. It imports nothing from Node.js, and shares no I/O and no promise between requests.

import { Client, type Status } from './client.js';
import { warningOf, withoutFilter } from './filter/status.js';
import { isObject, type Question } from './protocol.js';
import { type Options, settingsOf } from './settings.js';
import { type Cancel, sleep, timer } from './timers.js';
import { MAX_ANSWER, type Post, type Reply, type Transport } from './transport.js';
import { type Address, type NodeUrl, parseUrl } from './url.js';
import { ACTIVE, messageOf, NO_URL, type Verdict } from './verdict.js';

export * from './api.js';

/** A watched token is looked at so often, mostly in memory. */
const WATCH_MS = 250;

/** How long a request stays open for the repeat of a lost write, which the runtime would cancel with it. */
const REPEAT_MS = 2000;

/** The codes with which `fetch` of Node.js and Bun reports a connection that the other side has closed. */
const CLOSED_CODES: readonly unknown[] = ['UND_ERR_SOCKET', 'ECONNRESET', 'EPIPE'];

const NO_FILTER = withoutFilter('unsupported', 'revokd/edge has no filter');

/** The clients that have said so. */
const warned = new WeakSet<Client>();

type Fetch = (url: string, init: RequestInit) => Promise<Response>;

export interface RevokdOptions extends Options {
  /** Replaces the global `fetch`, for example with that of a service binding. */
  fetch?: Fetch | undefined;
}

/**
 * Asks a node at each check, unless you state `maxLagMs`: it has no follower, and so no lease.
 *
 * The node needs a publicly trusted certificate, unless you pass your own `fetch`. If you run a single node, list only
 * one address in `url`: with several, the client expects a cluster. `onRevoked` polls: stop it when the connection
 * ends.
 */
export class Revokd extends Client {
  /** It does no I/O. A missing URL is an error only at the first use, so that tests and builds can import a client. */
  constructor(options: RevokdOptions = {}) {
    const settings = settingsOf(options, ['fetch']);
    super(new Fetcher(options), settings);
  }

  override status(): Status {
    return { ...super.status(), ...(this.settings.filter && { filter: { ...NO_FILTER } }) };
  }

  protected override async ask(question: Question, after: string): Promise<Verdict> {
    const verdict = await super.ask(question, after);
    for (let ms = 0; ms < REPEAT_MS && this.real.writer.repeating; ms += 20) await sleep(20);
    return verdict;
  }

  /** Each watch has its own timer, because a timer ends with the request or the connection that has started it. */
  protected watch(question: Question, callback: () => Promise<void>): () => void {
    let cancel: Cancel | undefined;
    let stopped = false;
    const look = async (): Promise<void> => {
      const { verdict } = this.real.checker.isStillActive(question) ? ACTIVE : await this.judge(question, '');
      if (stopped || this.real.closed) return;
      if (verdict === 'revoked' || verdict === 'expired') await callback();
      else cancel = timer(WATCH_MS, () => void look());
    };
    void look();
    return () => {
      stopped = true;
      cancel?.();
    };
  }

  protected used(): void {
    // There is no follower to start, and so no filter.
    if (!this.settings.filter || warned.has(this)) return;
    warned.add(this);
    this.settings.log(warningOf(NO_FILTER));
  }
}

class Fetcher implements Transport {
  private url: NodeUrl | undefined;

  constructor(private readonly options: RevokdOptions) {
    this.url = findUrl(options);
  }

  addresses(): readonly Address[] {
    this.url ??= findUrl(this.options);
    if (!this.url) throw new Error(`${NO_URL}: set the option url, or that variable. An edge runtime reads no file`);
    return this.url.addresses;
  }

  post(address: Address, post: Post, done: (reply: Reply | Error) => void): () => void {
    const abort = new AbortController();
    this.send(address, post, abort.signal).then(done, (error: unknown) => {
      abort.abort();
      const cause = causeOf(error);
      done(new Error(messageOf(cause), { cause }));
    });
    return () => {
      abort.abort();
    };
  }

  private async send(address: Address, post: Post, signal: AbortSignal): Promise<Reply> {
    const { path, body, limitMs, cluster, deadline, ifKeyless, reconnects } = post;
    const { url } = this;
    const { fetch = globalThis.fetch } = this.options;
    const headers = {
      'Content-Type': 'application/json',
      ...(url?.token && { Authorization: `Bearer ${url.token}` }),
      ...(limitMs && { 'Connect-Timeout-Ms': String(limitMs) }),
      ...(deadline !== undefined && { 'Revokd-Deadline': String(deadline) }),
      ...(cluster && { 'Revokd-Cluster': '1' }),
      ...(reconnects && { 'Revokd-Reconnect': '1' }),
      ...(ifKeyless && { 'Revokd-Verified-If-Keyless': ifKeyless }),
    };
    const to = `${url?.tls ? 'https' : 'http'}://${address.text}${path}`;
    const init: RequestInit = { method: 'POST', headers, body, signal, redirect: 'manual' };
    const response = await fetch(to, init).catch((error: unknown) => {
      // The node may have closed an idle connection while this process did not run.
      const cause = causeOf(error);
      if (isObject(cause) && CLOSED_CODES.includes(cause.code)) return fetch(to, init);
      throw error;
    });
    const reader = (response.body as ReadableStream<Uint8Array> | null)?.getReader();
    const decoder = new TextDecoder();
    let text = '';
    for (let part = await reader?.read(); part?.value; part = await reader?.read()) {
      text += decoder.decode(part.value, { stream: true });
      if (text.length > MAX_ANSWER) throw new Error('the answer is too large');
    }
    const after = response.headers.get('revokd-after') ?? '';
    const time = response.headers.get('revokd-time') ?? undefined;
    return { status: response.status, body: text, after, time, hangUp: () => undefined };
  }
}

function findUrl(options: RevokdOptions): NodeUrl | undefined {
  const text = options.url ?? ((typeof process === 'undefined' ? undefined : process.env.REVOKD_URL) || undefined);
  const url = text === undefined ? undefined : parseUrl(text);
  if (url?.authorities.length && !options.fetch) {
    throw new TypeError('REVOKD_URL: fetch cannot be given a ca: use a public certificate, or the option fetch');
  }
  return url;
}

function causeOf(error: unknown): unknown {
  return isObject(error) ? (error.cause ?? error) : error;
}
