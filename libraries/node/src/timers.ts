// Timers in real time. An application's tests may fake the global ones, and a call to a node must still end.

export type Cancel = () => void;

interface Timers {
  setTimeout: (then: () => void, ms: number) => NodeJS.Timeout | number;
  clearTimeout: (timer: NodeJS.Timeout | number) => void;
}

/** A timeout passes in slices of at most this length. */
const SLICE_MS = 100;

/** A timeout lasts at least so many turns of the event loop, which is enough for a TLS handshake and a call. */
const SLICES = 8;

/** Timers run before sockets are read, so a timeout ends with a pause for an answer that has arrived. */
const READ_MS = 10;

const start = realTimer((globalThis as Timers).setTimeout, 'setTimeout');
const stop = realTimer((globalThis as Timers).clearTimeout, 'clearTimeout');
const faked = isFake(start);

/** The fakes of node:test and jest's legacy ones hide the real function, if they came before this module. */
export function isFake(found: { readonly name: string }): boolean {
  return '_isMockFunction' in found || found.name.startsWith('bound #');
}

/** The fakes of jest, vitest and sinon keep the real function on their clock. */
export function realTimer<T extends object>(found: T, name: string): T {
  return (found as { clock?: Record<string, T | undefined> }).clock?.[`_${name}`] ?? found;
}

/** A `background` timer does not keep the process alive. */
export function timer(ms: number, then: () => void, background = false): Cancel {
  if (faked) return signalTimer(ms, then, background);
  const handle = start(then, ms);
  if (background && typeof handle === 'object') handle.unref();
  return () => {
    stop(handle);
  };
}

function signalTimer(ms: number, then: () => void, background: boolean): Cancel {
  const signal = AbortSignal.timeout(Math.ceil(ms));
  // The signal keeps no process alive, but a port with a listener does.
  const port = background ? undefined : new MessageChannel().port1.on('message', () => undefined);
  const cancel = (): void => {
    signal.removeEventListener('abort', fire);
    port?.close();
  };
  const fire = (): void => {
    cancel();
    then();
  };
  signal.addEventListener('abort', fire);
  return cancel;
}

/**
 * Like `timer`, but counts only time in which the event loop runs: a stall of any length uses up one slice. `waitMs`
 * comes before it, and belongs to the first slice, so that a long poll does not wake an idle process.
 */
export function timeout(ms: number, then: () => void, background = false, waitMs = 0): Cancel {
  const sliceMs = Math.min(SLICE_MS, Math.ceil(ms / SLICES));
  let leftMs = ms;
  let cancel: Cancel;
  const next = (moreMs = 0): void => {
    const nextMs = Math.min(sliceMs, leftMs) + moreMs;
    cancel = nextMs > 0 ? timer(nextMs, next, background) : timer(READ_MS, then, background);
    leftMs -= sliceMs;
  };
  next(waitMs);
  return () => {
    cancel();
  };
}

export function sleep(ms: number, background = false): Promise<void> {
  return new Promise((resolve) => timer(ms, resolve, background));
}
