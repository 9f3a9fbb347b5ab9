// Where revokd/testing puts its in-memory node. Nothing else sets it.

import type { Transport } from './transport.js';

export interface StandIn extends Transport {
  /** Calls `look` after each write. The result ends that. */
  watch(look: () => Promise<void>): () => void;
  /** The test simulates an outage. */
  down: boolean;
}

interface Seat {
  /** Each test gets another one. */
  node?: StandIn | undefined;
}

/** In the global registry, because ESM and CommonJS side by side, and jest.resetModules, load this file again. */
export const seat: Seat = ((globalThis as Record<symbol, Seat | undefined>)[Symbol.for('revokd.testing')] ??= {});

/** The double's error must reach the test, where any other failure becomes "unknown" or is retried. */
export function isNotImitated(error: unknown): error is Error {
  return error instanceof Error && error.name === 'NotImitatedError';
}
