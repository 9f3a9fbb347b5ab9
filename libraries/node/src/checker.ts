import { NEVER, now, since, type Time } from './clock.js';
import { type Nodes, type Reply, Silence } from './nodes.js';
import { MAX_AFTER, type Question, readRefusal, readSync, type Sync } from './protocol.js';
import type { Settings } from './settings.js';
import { type Entry, State } from './state.js';
import type { Address } from './url.js';
import { ACTIVE, messageOf, REVOKED, unknown, type Verdict } from './verdict.js';

/** After a failure checks do not ask for so long, so that requests do not pile up. */
const REST_MS = 500;

/** Own writes get half of what a node reads, and the header of a request gets the rest. */
const OWN_AFTER = MAX_AFTER / 2;

export interface Outcome {
  readonly verdicts: readonly Verdict[];
  /** The answer, if it was fresh and of the state's run. */
  readonly sync?: Sync | undefined;
}

/** Checker has the rules of docs/api/sync.md: when a remembered verdict counts, and what an answer changes. */
export class Checker {
  hits = 0;
  calls = 0;
  lastError: string | undefined;
  /** When the latest check began. */
  used = NEVER;
  state: State;
  /** Called after each answer. */
  onAnswer: (() => void) | undefined;
  /** The texts of Revokd-After of own writes that the state may not have seen. */
  private readonly written = new Set<string>();
  private failed = NEVER;
  /** The address at which the state's run has answered last. */
  private home = '';
  private returns = 0;
  private strayed = false;

  constructor(
    private readonly nodes: Nodes,
    private readonly settings: Settings,
  ) {
    this.state = new State(settings.memory);
  }

  /** Whether own writes wait for a call that holds them. */
  get writing(): boolean {
    return this.written.size > 0;
  }

  /** Returns the verdict of an entry of the state, if it counts. */
  recall(entry: Entry | undefined, at: Time): Verdict | undefined {
    const { maxLagMs } = this.settings;
    if (maxLagMs === 0 || since(this.state.heard, at) > maxLagMs) return undefined;
    return entry && this.counts(entry, at, 0) ? entry.verdict : undefined;
  }

  /** Asks a node, unless one has just failed. It never rejects. */
  async ask(questions: readonly Question[], after: string): Promise<readonly Verdict[]> {
    if (since(this.failed, now()) >= REST_MS) {
      try {
        if (this.written.size > 0) await this.catchUp();
        return (await this.sync(questions, after, 0)).verdicts;
      } catch {
        this.failed = now();
      }
    }
    const at = now();
    return questions.map(({ text }) => {
      const entry = after ? undefined : this.state.entries.get(text);
      if (!entry || !this.counts(entry, at, entry.verdict === ACTIVE ? this.settings.graceMs : 0)) {
        return unknown('unanswered', this.lastError ?? '');
      }
      this.hits++;
      return entry.verdict;
    });
  }

  /** Notes an own write. No remembered verdict counts until a node has said that it holds the write. */
  async wrote(after: string): Promise<void> {
    this.written.add(after);
    this.failed = NEVER;
    // A process that only writes must not collect texts without end. If this fails, the next check tries again.
    await this.catchUp().catch(() => undefined);
  }

  /** Makes one call, at as many nodes as it takes. With `waitMs` it is a call of the follower. */
  async sync(questions: readonly Question[], after: string, waitMs: number): Promise<Outcome> {
    const { state } = this;
    const { timeoutMs } = this.settings;
    const own = this.oldestWrites();
    const texts = after ? [...own, after] : own;
    let body = `{"run":${JSON.stringify(state.run)},"position":${state.position}`;
    if (waitMs > 0) body += `,"wait_ms":${waitMs}`;
    if (texts.length > 0) body += `,"after":${JSON.stringify(texts)}`;
    if (questions.length > 0) body += `,"tokens":[${questions.map(({ json }) => json).join(',')}]`;

    let stale: Outcome | undefined;
    const read = (reply: Reply, sent: Time, address: Address): Outcome => {
      if (questions.length > 0 && (reply.status === 400 || reply.status === 413)) {
        // The fault is in this request. It must not make the checks of other requests rest.
        const { kind, message } = readRefusal(reply);
        return { verdicts: questions.map(() => unknown(kind, message)) };
      }
      const sync = readSync(reply, questions.length);
      const at = now();
      const ours = state.run === '' || state.run === sync.run;
      const verdicts = sync.answers.map((answer, i) => {
        const text = questions[i]?.text ?? '';
        let { verdict } = answer;
        if (verdict === ACTIVE && since(sent, at) >= sync.freshMs)
          verdict = unknown('stale', 'the answer came too late');
        if (verdict === ACTIVE && texts.length > 0 && !sync.holds) verdict = unknown('after', 'the node lacks a write');
        if (ours && verdict === answer.verdict && answer.keepMs > 0) state.remember(text, answer, sync, sent);
        else this.forget(text, state);
        return verdict;
      });
      if (ours) {
        this.home = address.text;
        state.apply(sync, sent, at);
        if (sync.holds && state === this.state) for (const text of own) this.written.delete(text);
      } else {
        // At the same address a new connection may lead back to the state's run. At another it only costs.
        if (address.text === this.home) reply.hangUp();
        if (state === this.state && since(state.heardFresh, at) >= this.settings.maxLagMs) this.begin();
      }
      this.watchBalancer(ours);
      if (sync.freshMs > 0) this.failed = NEVER;
      this.onAnswer?.();
      if (sync.freshMs > 0) return { verdicts, sync: ours ? sync : undefined };
      if (verdicts.length > 0 && verdicts.every((verdict) => verdict === REVOKED)) return { verdicts };
      stale = { verdicts };
      throw new Error('the node is not ready, or is cut off from the others');
    };

    this.calls++;
    try {
      return await this.nodes.call({
        path: '/v1/sync',
        body: body + '}',
        background: waitMs > 0,
        timeoutMs: waitMs + timeoutMs,
        patienceMs: waitMs + timeoutMs / 4,
        read,
      });
    } catch (error) {
      this.lastError = messageOf(error);
      if (!stale) throw error;
      // A stale node beside silent ones makes each check wait too.
      if (error instanceof Silence && questions.length > 0) this.failed = now();
      return stale;
    }
  }

  private counts(entry: Entry, at: Time, graceMs: number): boolean {
    return this.written.size === 0 && this.state.counts(entry, at, graceMs);
  }

  /** An answer that is not remembered deletes the older one. */
  private forget(text: string, asking: State): void {
    asking.entries.delete(text);
    this.state.entries.delete(text);
  }

  /** Begins an empty state. Late answers go to the state that asked. */
  begin(): void {
    this.state = new State(this.settings.memory);
    this.strayed = false;
    this.returns = 0;
  }

  /** Returns as many own writes as one call takes. */
  private oldestWrites(): string[] {
    const texts: string[] = [];
    let length = 0;
    for (const text of this.written) {
      length += text.length + 1;
      if (length > OWN_AFTER && texts.length > 0) break;
      texts.push(text);
    }
    return texts;
  }

  /** Asks until one call can name all own writes that are left. */
  private async catchUp(): Promise<void> {
    while (this.oldestWrites().length < this.written.size) {
      let { sync } = await this.sync([], '', 0);
      if (!sync) {
        // The state's node does not answer, so only an empty state can learn of the writes.
        this.begin();
        ({ sync } = await this.sync([], '', 0));
      }
      if (!sync?.holds) throw new Error((this.lastError = 'the node lacks a write of this process'));
    }
  }

  private watchBalancer(ours: boolean): void {
    if (ours && this.strayed && ++this.returns === 10) {
      this.settings.warn('balancer', 'answers come from changing nodes, so little is remembered: use session affinity');
    }
    this.strayed = !ours;
  }
}
