import type { Checker } from './checker.js';
import { now } from './clock.js';
import type { Question } from './protocol.js';
import { unknown, type Verdict } from './verdict.js';

const MAX_CALLS = 16;
const MAX_TOKENS = 100;
const MAX_BYTES = 256 << 10;

interface Waiting {
  readonly question: Question;
  readonly resolve: (verdict: Verdict) => void;
}

/** Queue joins concurrent checks, so that a failover or a new policy causes no storm of calls and connections. */
export class Queue {
  private readonly asked = new Map<string, Promise<Verdict>>();
  private readonly waiting: Waiting[] = [];
  private running = 0;

  constructor(private readonly checker: Checker) {}

  async ask(question: Question): Promise<Verdict> {
    const { text } = question;
    const earlier = this.asked.get(text);
    if (earlier) {
      // That call was sent before this check began. So its answer counts only as a remembered one does.
      await earlier;
      const verdict = this.checker.recall(this.checker.state.entries.get(text), now());
      return verdict ?? this.enqueue(question);
    }
    const call = this.enqueue(question);
    this.asked.set(text, call);
    const verdict = await call;
    this.asked.delete(text);
    return verdict;
  }

  private enqueue(question: Question): Promise<Verdict> {
    return new Promise((resolve) => {
      this.waiting.push({ question, resolve });
      if (this.running < MAX_CALLS) void this.work();
    });
  }

  private async work(): Promise<void> {
    this.running++;
    while (this.waiting.length > 0) {
      const batch = this.take();
      const questions = batch.map(({ question }) => question);
      const verdicts = await this.checker.ask(questions, '');
      batch.forEach(({ resolve }, i) => {
        resolve(verdicts[i] ?? unknown('unanswered', ''));
      });
    }
    this.running--;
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
