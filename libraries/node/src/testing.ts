// The test double. Production code never imports this module, and nothing else turns the double on.

import type { Client } from './client.js';
import { Revokd } from './edge.js';
import { DAY, inRange, refuseOthers } from './settings.js';
import { seat } from './stand-in.js';
import type { NodeOptions } from './testing/table.js';
import { MemoryTransport } from './testing/transport.js';

export { NotImitatedError } from './testing/refusals.js';
export type { NodeOptions };

export interface Double {
  /** A client of the double, for logging users out in a test. */
  readonly client: Client;
  /** Makes checks unknown and writes fail at once, until `outage(false)` or the next test. */
  readonly outage: (down?: boolean) => void;
  /** Forgets all revocations and watchers, and ends an outage. */
  readonly reset: () => void;
  /** Gives all clients their real nodes back. */
  readonly restore: () => void;
}

/**
 * Puts a node in memory behind every client of this process, also those that exist already. It verifies no signature.
 * Pass `beforeEach` of jest, vitest or node:test, so that each test starts empty.
 */
export function fakeRevokd(beforeEach: (reset: () => void) => unknown, options: NodeOptions = {}): Double {
  if (typeof beforeEach !== 'function') throw new TypeError("revokd: fakeRevokd wants the test runner's beforeEach");
  refuseOthers(options, ['userClaim', 'sessionClaim', 'tokenLifetimeMs', 'noIssuer']);
  inRange('tokenLifetimeMs', options.tokenLifetimeMs ?? DAY, 1000, 400 * DAY);
  const reset = (): void => {
    seat.node = new MemoryTransport(options);
  };
  reset();
  beforeEach(reset);
  return {
    client: new Revokd({ url: 'http://127.0.0.1:1', fetch: () => Promise.reject(new Error('the double is off')) }),
    outage(down = true) {
      if (!seat.node) throw new Error('revokd: the double is off');
      seat.node.down = down;
    },
    reset,
    restore() {
      seat.node = undefined;
    },
  };
}
