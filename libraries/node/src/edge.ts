// The variant for edge runtimes. It imports nothing from Node.js, and shares no I/O and no promise between requests.

import { Client } from './client.js';
import { MAX_ANSWER, type Post, type Reply, type Transport } from './nodes.js';
import type { Question } from './protocol.js';
import { type Options, settingsOf } from './settings.js';
import { type Address, type NodeUrl, parseUrl } from './url.js';
import { messageOf } from './verdict.js';

export * from './api.js';

/** A watched token is checked so often. Most of these checks are answered from memory. */
const WATCH_MS = 250;

type Fetch = (url: string, init: RequestInit) => Promise<Response>;

export interface RevokdOptions extends Options {
  /** Replaces the global `fetch`, for example with that of a service binding. */
  fetch?: Fetch | undefined;
}

/** Asks a node once about each token. It has no follower, so a revocation may take maxLagMs. */
export class Revokd extends Client {
  private closed = false;

  /** It does no I/O. */
  constructor(options: RevokdOptions = {}) {
    const settings = settingsOf(options, ['fetch']);
    const text = options.url ?? (typeof process === 'undefined' ? undefined : process.env.REVOKD_URL);
    if (text === undefined) throw new TypeError('revokd: set the option url, or REVOKD_URL');
    const url = parseUrl(text);
    if (url.authorities.length > 0 && !options.fetch) {
      throw new TypeError('REVOKD_URL: fetch cannot be given a ca: use a public certificate, or the option fetch');
    }
    super(new Fetcher(url, options.fetch ?? ((to, init) => fetch(to, init))), settings);
  }

  override close(): void {
    this.closed = true;
    super.close();
  }

  /** Each watch has its own timer, because a timer ends with the request or the connection that has started it. */
  protected watch(question: Question, callback: () => Promise<void>): () => void {
    let timer: ReturnType<typeof setTimeout> | undefined;
    let stopped = false;
    const look = async (): Promise<void> => {
      const { verdict } = await this.judge(question, '');
      if (stopped || this.closed) return;
      if (verdict === 'revoked' || verdict === 'expired') await callback();
      else timer = setTimeout(() => void look(), WATCH_MS);
    };
    void look();
    return () => {
      stopped = true;
      clearTimeout(timer);
    };
  }

  protected used(): void {
    // There is no follower to start.
  }
}

class Fetcher implements Transport {
  constructor(
    private readonly url: NodeUrl,
    private readonly fetch: Fetch,
  ) {}

  addresses(): readonly Address[] {
    return this.url.addresses;
  }

  post(address: Address, post: Post, done: (reply: Reply | Error) => void): () => void {
    const abort = new AbortController();
    this.send(address, post, abort.signal).then(done, (error: unknown) => {
      abort.abort();
      done(new Error(messageOf(error instanceof Error ? (error.cause ?? error) : error)));
    });
    return () => {
      abort.abort();
    };
  }

  close(): void {
    // The runtime owns the connections.
  }

  private async send(address: Address, { path, body, limitMs }: Post, signal: AbortSignal): Promise<Reply> {
    const { fetch, url } = this;
    const headers = {
      'Content-Type': 'application/json',
      ...(url.token && { Authorization: `Bearer ${url.token}` }),
      ...(limitMs && { 'Connect-Timeout-Ms': String(limitMs) }),
    };
    const to = `${url.tls ? 'https' : 'http'}://${address.text}${path}`;
    const response = await fetch(to, { method: 'POST', headers, body, signal, redirect: 'manual' });
    const reader = (response.body as ReadableStream<Uint8Array> | null)?.getReader();
    const decoder = new TextDecoder();
    let text = '';
    for (let part = await reader?.read(); part?.value; part = await reader?.read()) {
      text += decoder.decode(part.value, { stream: true });
      if (text.length > MAX_ANSWER) throw new Error('the answer is too large');
    }
    const after = response.headers.get('revokd-after') ?? '';
    return { status: response.status, body: text, after, hangUp: () => undefined };
  }
}
