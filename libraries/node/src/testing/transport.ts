import { list, readObject } from '../protocol.js';
import type { StandIn } from '../stand-in.js';
import { sleep } from '../timers.js';
import type { Post, Reply } from '../transport.js';
import type { Address } from '../url.js';
import { type Answered, MemoryNode, refusal } from './node.js';
import { Refused } from './refusals.js';
import type { NodeOptions } from './table.js';

const ADDRESSES: readonly Address[] = [{ host: 'double', port: 0, text: 'the test double' }];

const OUTAGE = 'the test simulates an outage';

/** A clock that does not move for so long is frozen. Fake timers that advance by themselves do so every 20 ms. */
const FROZEN_MS = 30;

/** MemoryTransport carries the calls of all clients to the node of one test. */
export class MemoryTransport implements StandIn {
  down = false;
  private readonly node: MemoryNode;
  private readonly watchers = new Set<() => Promise<void>>();

  constructor(options: NodeOptions) {
    this.node = new MemoryNode(options);
  }

  addresses(): readonly Address[] {
    return ADDRESSES;
  }

  post(_: Address, post: Post, done: (reply: Reply | Error) => void): () => void {
    this.answer(post).then(({ status, body }) => {
      done({ status, body: JSON.stringify(body), after: '', hangUp: () => undefined });
    }, done);
    return () => undefined;
  }

  watch(look: () => Promise<void>): () => void {
    this.watchers.add(look);
    return () => void this.watchers.delete(look);
  }

  private async answer({ path, body, ifKeyless }: Post): Promise<Answered> {
    const method = path.slice(path.lastIndexOf('/') + 1);
    const request = readObject(body);
    if (this.down) return outage(method, request);
    const answered = this.node.answer(method, request, Date.now(), ifKeyless);
    if (method !== 'sync' && method !== 'Check') await Promise.all([...this.watchers].map((look) => look()));
    await reach(answered.holdUntil ?? 0);
    return answered;
  }
}

/** These answers fail a call at once. A failed connection would make the client retry, and rest afterwards. */
function outage(method: string, request: Record<string, unknown>): Answered {
  if (method !== 'sync') return refusal(424, 'unavailable', new Refused('unanswered', OUTAGE));
  const answers = list(request.tokens ?? []).map(() => ({ verdict: 'unknown', cause: 'unanswered', hint: OUTAGE }));
  return { status: 200, body: { run: 'double', position: 0, changed: [], fresh_ms: 0, holds: true, answers } };
}

/** Waits until the test's clock shows a time, unless that clock stands still or is put back. */
async function reach(time: number): Promise<void> {
  for (let before = -Infinity; before < Date.now() && Date.now() < time; ) {
    before = Date.now();
    await sleep(FROZEN_MS);
  }
}
