import { acceptedToken } from './accepted.js';
import { Checker } from './checker.js';
import { now, since, sleep } from './clock.js';
import { Nodes, type Transport } from './nodes.js';
import { aboutClaims, aboutToken, MAX_AFTER, type Question } from './protocol.js';
import { checkNow, type Next, type NowOptions, rotate, type RotateOptions } from './renewal.js';
import type { Settings } from './settings.js';
import { demand, messageOf, ReusedError, unknown, UnknownError, type Verdict } from './verdict.js';
import { common, idOf, keepOf, tokenOf, withKnownReason, write } from './writes.js';
import type { Id, Keep, LogoutOptions, Receipt, WhoOptions, WriteOptions } from './writes.js';

export interface CheckOptions {
  /** The header Revokd-After of the request, or `after` of a receipt. The verdict then includes that write. */
  after?: string | readonly string[] | null | undefined;
}

export interface ClaimsOptions extends CheckOptions {
  /** `kid` of the token's header. */
  keyId?: string | undefined;
}

export interface Status {
  /** Checks that were answered from memory. */
  readonly hits: number;
  /** Calls of /v1/sync, those of the follower included. */
  readonly calls: number;
  readonly tokens: number;
  readonly bytes: number;
  /** Since the latest answered call was sent. Infinity before the first. */
  readonly ageMs: number;
  readonly lastError: string | undefined;
  readonly following: boolean;
}

/** What the variants for Node.js and for edge runtimes share. No method verifies the signature of a checked token. */
export abstract class Client {
  protected readonly checker: Checker;
  private readonly nodes: Nodes;

  protected constructor(
    transport: Transport,
    protected readonly settings: Settings,
  ) {
    this.nodes = new Nodes(transport);
    this.checker = new Checker(this.nodes, settings);
  }

  /** Resolves for an active token. Otherwise it rejects with RevokedError, ExpiredError or UnknownError. */
  allow(token: string, options?: CheckOptions): Promise<void> {
    const verdict = this.judgeToken(token, options);
    if (verdict instanceof Promise) return verdict.then(demand);
    return verdict.verdict === 'active' ? Promise.resolve() : Promise.resolve(verdict).then(demand);
  }

  /** Returns the verdict about a token that the caller has verified. */
  check(token: string, options?: CheckOptions): Promise<Verdict> {
    return Promise.resolve(this.judgeToken(token, options));
  }

  /** Like `allow`, where the token's text cannot be had. */
  async allowClaims(claims: object, options?: ClaimsOptions): Promise<void> {
    demand(await this.checkClaims(claims, options));
  }

  /** Like `check`, where the token's text cannot be had. */
  async checkClaims(claims: object, options?: ClaimsOptions): Promise<Verdict> {
    return this.judge(aboutClaims(claims, options?.keyId), afterOf(options));
  }

  /** Like `allow`, for a renewal without rotation. The verdict has seen every write that a majority has confirmed. */
  async allowNow(tokenOrClaims: string | object, options: NowOptions = {}): Promise<void> {
    demand(await this.checkNow(tokenOrClaims, options));
  }

  /** Like `check`, for a renewal without rotation. It always asks a node, and that node asks the voters. */
  async checkNow(tokenOrClaims: string | object, options: NowOptions = {}): Promise<Verdict> {
    return this.tell(await checkNow(this.nodes, tokenOrClaims, options, this.settings.timeoutMs));
  }

  /**
   * Spends a verified refresh token, and returns the claims for the new tokens. It rejects as `allow` does, and with
   * ReusedError for a token that was spent before the grace period.
   */
  async rotate(tokenOrClaims: string | object, options: RotateOptions = {}): Promise<Next> {
    const { verdict, next, reused } = await rotate(this.nodes, tokenOrClaims, options, this.settings.timeoutMs);
    if (reused !== undefined) {
      await this.settle(reused);
      throw new ReusedError();
    }
    demand(this.tell(verdict));
    if (!next) throw new UnknownError('verdict', 'the answer lacks the next claims');
    return next;
  }

  /**
   * Revokes the token's session, or else the token, and the refresh token. In place of the token it takes a request
   * that an adapter has accepted. Every logout resolves when a new login works, which can take a second, and rejects
   * with WriteError if it misses tokens.
   */
  async logout<R extends string>(tokenOrRequest: string | object, options?: LogoutOptions<R>): Promise<Receipt> {
    return this.logoutByToken('SESSION', tokenOrRequest, options);
  }

  /** Revokes all tokens of the token's user. */
  async logoutEverywhere<R extends string>(
    tokenOrRequest: string | object,
    options?: LogoutOptions<R>,
  ): Promise<Receipt> {
    return this.logoutByToken('EVERYWHERE', tokenOrRequest, options);
  }

  /** Revokes all tokens of the token's user, except this session or these tokens. */
  async logoutOtherDevices<R extends string>(
    tokenOrRequest: string | object,
    options?: LogoutOptions<R>,
  ): Promise<Receipt> {
    return this.logoutByToken('OTHER_DEVICES', tokenOrRequest, options);
  }

  /** Like `logoutEverywhere`, for a caller without a token, such as a password reset. */
  async logoutUser<R extends string>(user: Id, options: WhoOptions<R> = {}): Promise<Receipt> {
    const who = userOf(user, options);
    return this.write('Logout', { ...common(options, 'issuer'), who, scope: 'LOGOUT_SCOPE_EVERYWHERE' });
  }

  /** Revokes a token, or with `scope` its whole session or user. The node verifies it. It may have expired. */
  async revoke<R extends string>(
    token: string,
    options: WriteOptions<R> & {
      scope?: 'token' | 'session' | 'subject' | undefined;
      expiresAt?: Date | undefined;
    } = {},
  ): Promise<Receipt> {
    const scope = options.scope && `SCOPE_${options.scope.toUpperCase()}`;
    const expiresAt = options.expiresAt?.toISOString();
    return this.write('Revoke', {
      ...common(options, 'scope', 'expiresAt'),
      token: tokenOf('token', token),
      scope,
      expiresAt,
    });
  }

  /** Revokes all tokens with this session id. */
  async revokeSession<R extends string>(session: Id, options: WhoOptions<R> = {}): Promise<Receipt> {
    const who = { session: idOf('session', session), issuer: options.issuer };
    return this.write('Revoke', { ...common(options, 'issuer'), who });
  }

  /** Logs a user out everywhere, but for the tokens and sessions in `keep`. */
  async revokeUser<R extends string>(
    user: Id,
    options: WhoOptions<R> & { keep?: readonly Keep[] | undefined } = {},
  ): Promise<Receipt> {
    const keeps = options.keep === undefined ? undefined : [options.keep].flat().map(keepOf);
    return this.write('Revoke', { ...common(options, 'issuer', 'keep'), who: userOf(user, options), keeps });
  }

  /** Refuses all tokens of a user, also later ones, until `expiresAt` (default: 400 days). */
  async blockUser<R extends string>(
    user: Id,
    options: WhoOptions<R> & { expiresAt?: Date | undefined } = {},
  ): Promise<Receipt> {
    const expiresAt = options.expiresAt?.toISOString();
    return this.write('Block', { ...common(options, 'issuer', 'expiresAt'), who: userOf(user, options), expiresAt });
  }

  async unblockUser<R extends string>(user: Id, options: WhoOptions<R> = {}): Promise<Receipt> {
    return this.write('Unblock', { ...common(options, 'issuer'), who: userOf(user, options) });
  }

  /** Makes any write. `request` is the JSON of the API. */
  async write(method: 'Logout' | 'Revoke' | 'Block' | 'Unblock', request: object): Promise<Receipt> {
    const { timeoutMs, warn } = this.settings;
    const stored: string[] = [];
    const sent = withKnownReason(request, warn);
    const receipt = await write(this.nodes, method, sent, timeoutMs, (after) => stored.push(after)).catch(
      async (error: unknown) => {
        for (const after of stored) await this.checker.wrote(after);
        throw error;
      },
    );
    for (const { kind, message } of receipt.notes) warn(kind, `${kind}: ${message}`);
    await this.settle(receipt.after);
    return receipt;
  }

  status(): Status {
    const { hits, calls, lastError, state } = this.checker;
    const { size: tokens, bytes } = state.entries;
    return { hits, calls, tokens, bytes, ageMs: since(state.heard, now()), lastError, following: false };
  }

  /** Ends the connections. A process also exits without this. */
  close(): void {
    this.nodes.close();
    this.checker.begin();
  }

  /**
   * Calls back once when the token is revoked, also if it is so already, or when the node calls it expired. The result
   * ends the watch. While no node answers nothing is called.
   */
  onRevoked(token: string, callback: () => unknown): () => void {
    const question = aboutToken(token);
    if ('verdict' in question) throw new TypeError('revokd: onRevoked wants a signed JWT');
    return this.watch(question, async () => {
      try {
        await callback();
      } catch (error) {
        this.settings.warn('callback', `the callback of onRevoked has failed: ${messageOf(error)}`);
      }
    });
  }

  /** Starts a watch. The callback never rejects. */
  protected abstract watch(question: Question, callback: () => Promise<void>): () => void;

  /** Asks a node about a token that has no remembered verdict. */
  protected async ask(question: Question, after: string): Promise<Verdict> {
    const [verdict = unknown('unanswered', '')] = await this.checker.ask([question], after);
    return verdict;
  }

  /** Called for each check. */
  protected abstract used(): void;

  private logoutByToken<R extends string>(
    scope: string,
    tokenOrRequest: unknown,
    options: LogoutOptions<R> = {},
  ): Promise<Receipt> {
    return this.write('Logout', {
      ...common(options, 'refreshToken'),
      token: acceptedToken(tokenOrRequest),
      refreshToken: options.refreshToken ? tokenOf('refreshToken', options.refreshToken) : undefined,
      scope: `LOGOUT_SCOPE_${scope}`,
    });
  }

  /** Makes an own write count in this process, and gives the other processes a moment to hear of it. */
  private async settle(after: string): Promise<void> {
    if (after) await this.checker.wrote(after);
    if (this.settings.settleMs > 0) await sleep(this.settings.settleMs);
  }

  private judgeToken(token: string, options: CheckOptions | undefined): Verdict | Promise<Verdict> {
    const { checker } = this;
    const after = afterOf(options);
    const entry = !after && typeof token === 'string' ? checker.state.find(token) : undefined;
    const verdict = entry && checker.recall(entry, (checker.used = now()));
    if (!verdict) return this.judge(aboutToken(token), after, token);
    checker.hits++;
    this.used();
    return verdict;
  }

  protected async judge(question: Question | Verdict, after: string, token?: string): Promise<Verdict> {
    if ('verdict' in question) return this.tell(question);
    if (after.length > MAX_AFTER)
      return this.tell(unknown('after', `Revokd-After has at most ${MAX_AFTER} characters`));
    const { checker } = this;
    checker.used = now();
    let verdict = after ? undefined : checker.recall(checker.state.entries.get(question.text), checker.used);
    if (verdict) checker.hits++;
    else verdict = await this.ask(question, after);
    const entry = checker.state.entries.get(question.text);
    if (entry && token) checker.state.entries.point(token, entry);
    this.used();
    return this.tell(verdict);
  }

  /** Adapters hide the reason from the caller, so the developer gets it here. */
  private tell(verdict: Verdict): Verdict {
    if (verdict.verdict === 'unknown') this.settings.warn(verdict.cause, verdict.message);
    return verdict;
  }
}

function afterOf(options: CheckOptions | undefined): string {
  const after = options?.after ?? '';
  return typeof after === 'string' ? after : after.join(',');
}

function userOf(user: Id, { issuer }: { issuer?: string | undefined }): object {
  return { user: idOf('user', user), issuer };
}
