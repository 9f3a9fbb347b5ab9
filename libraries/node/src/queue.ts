import type { Checker } from './checker.js';
import { now } from './clock.js';
import type { Question } from './protocol.js';
import { isFake, realTimer } from './timers.js';
import { unknown, type Verdict } from './verdict.js';

const MAX_CALLS = 16;
const MAX_TOKENS = 100;
const MAX_BYTES = 256 << 10;

// jsdom has no setImmediate.
const immediate = typeof setImmediate === 'function' ? realTimer(setImmediate, 'setImmediate') : undefined;

/** Calls back when the event loop has read its sockets. Without a real setImmediate, it waits only for running code. */
const endOfTurn: (then: () => void) => unknown =
  immediate && !isFake(immediate) ? immediate : (then) => Promise.resolve().then(then);

interface Waiting {
  readonly question: Question;
  /** One for each check that shares the question. */
  readonly resolvers: ((verdict: Verdict) => void)[];
  sent: boolean;
}

/** Queue joins concurrent checks, so that a failover or a new policy causes no storm of calls and connections. */
export class Queue {
  /** The latest question about each token that has no answer yet. */
  private readonly asked = new Map<string, Waiting>();
  private readonly waiting: Waiting[] = [];
  private running = 0;
  private planned = false;

  constructor(private readonly checker: Checker) {}

  async ask(question: Question): Promise<Verdict> {
    const { checker } = this;
    const earlier = this.asked.get(question.text);
    if (earlier?.sent && checker.isCurrent(now())) {
      // That call was sent before this check began. So its answer counts only as a remembered one does.
      await new Promise((resolve) => earlier.resolvers.push(resolve));
      const verdict = checker.recall(checker.state.entries.get(question.text), now());
      if (verdict) return verdict;
    }
    return new Promise((resolve) => this.enqueue(question).resolvers.push(resolve));
  }

  private enqueue(question: Question): Waiting {
    const earlier = this.asked.get(question.text);
    if (earlier && !earlier.sent && earlier.question.watched === question.watched) return earlier;
    const waiting: Waiting = { question, resolvers: [], sent: false };
    this.asked.set(question.text, waiting);
    this.waiting.push(waiting);
    if (this.planned) return waiting;

    // A call costs many times as much as one more token in it, so the checks of one turn of the event loop share it.
    this.planned = true;
    endOfTurn(() => {
      this.planned = false;
      while (this.waiting.length > 0 && this.running < MAX_CALLS) void this.work();
    });
    return waiting;
  }

  private async work(): Promise<void> {
    this.running++;
    while (this.waiting.length > 0) await this.send(this.take());
    this.running--;
  }

  private async send(batch: readonly Waiting[]): Promise<void> {
    for (const waiting of batch) waiting.sent = true;
    const questions = batch.map(({ question }) => question);
    const verdicts = await this.checker.ask(questions, '');
    if (verdicts.length === 0 && batch.length > 1) {
      // One bad token, or a proxy's limit on the size of a request, must not fail the other checks.
      await this.send(batch.slice(0, batch.length >> 1));
      await this.send(batch.slice(batch.length >> 1));
      return;
    }

    batch.forEach((waiting, i) => {
      const { text } = waiting.question;
      if (this.asked.get(text) === waiting) this.asked.delete(text);
      for (const resolve of waiting.resolvers) resolve(verdicts[i] ?? unknown('unanswered', ''));
    });
  }

  private take(): Waiting[] {
    let count = 0;
    let bytes = 0;
    for (const { question } of this.waiting) {
      bytes += question.json.length;
      if (count === MAX_TOKENS || (count > 0 && bytes > MAX_BYTES)) break;
      count++;
    }
    return this.waiting.splice(0, count);
  }
}
