const monotonic = performance;

/** A reading of both clocks, in milliseconds. The monotonic one may stand still in sleep, the other may be put back. */
export interface Time {
  readonly mono: number;
  readonly wall: number;
}

/** A time that has always passed. */
export const NEVER: Time = { mono: -Infinity, wall: -Infinity };

export function now(): Time {
  return { mono: monotonic.now(), wall: Date.now() };
}

export function add(time: Time, ms: number): Time {
  return { mono: time.mono + ms, wall: time.wall + ms };
}

/** Returns the larger of what the two clocks say. It is negative if `time` is yet to come. */
export function since(time: Time, at: Time): number {
  return Math.max(at.mono - time.mono, at.wall - time.wall);
}

export function later(a: Time, b: Time, at: Time): Time {
  return since(b, at) <= since(a, at) ? b : a;
}

/** Returns the pause after some failures in a row: 50 ms to `mostMs`, with jitter. */
export function backoff(failures: number, mostMs = 2000): number {
  return 50 + Math.random() * Math.min(50 * 2 ** failures, mostMs - 50);
}
