export interface Options {
  /** The nodes, their authority and a bearer token. Default: REVOKD_URL, or a node on this machine. */
  url?: string | undefined;
  /**
   * Lets remembered verdicts count for so long after a node's last answer, so a check may miss a write of that age. 0
   * asks every time. Default: they count only under the follower's lease, so a check misses no write.
   */
  maxLagMs?: number | undefined;
  /**
   * How much longer remembered Active verdicts count while no node answers. Revocations are missed meanwhile. It has
   * no effect on `rotate`, which takes the rotation's grace as an option. Default: 0.
   */
  outageGraceMs?: number | undefined;
  /** How long a check may take in all. Default: 1000 for each attempt, and up to 5 s while a node restarts. */
  timeoutMs?: number | undefined;
  /** The most bytes for remembered verdicts. The automatic filter may take twice as many. Default: 16 MiB. */
  memory?: number | undefined;
  /**
   * A Bloom filter of the revocations spares most new tokens their call. By default the client loads it once it has
   * seen enough new tokens, and an outage admits no new token. With true it loads at once, and new tokens also pass
   * early in an outage. With false it never loads. It needs the follower, which edge runtimes lack.
   */
  filter?: boolean | undefined;
  /** Gets the notes of the node, and why tokens cannot be judged: each kind once a minute. Default: console.warn. */
  log?: ((message: string) => void) | undefined;
}

export interface Settings {
  readonly maxLagMs: number;
  /** The application has not stated `maxLagMs`, so memory counts only under a lease or in an outage. */
  readonly needsLease: boolean;
  readonly outageGraceMs: number;
  readonly timeoutMs: number;
  /** `timeoutMs`, if the application has set it. */
  readonly deadlineMs: number | undefined;
  readonly memory: number;
  /** Undefined means automatic. */
  readonly filter: boolean | undefined;
  readonly log: (message: string) => void;
  /** Logs each kind once a minute. */
  readonly warn: (kind: string, message: string) => void;
}

export const DAY = 86_400_000;

export function settingsOf(options: Options, more: readonly string[]): Settings {
  const names = ['url', 'maxLagMs', 'outageGraceMs', 'timeoutMs', 'memory', 'filter', 'log', ...more];
  refuseOthers(options, names);
  // The text "false" of an environment variable must not turn it on.
  const filter: unknown = options.filter ?? undefined;
  if (filter !== undefined && typeof filter !== 'boolean') throw new TypeError('revokd: filter must be true or false');

  const write = options.log ?? console.warn;
  const log = (message: string): void => {
    try {
      write(`revokd: ${message}`);
    } catch {
      // A broken logger must not change a verdict.
    }
  };
  const logged = new Map<string, number>();
  return {
    maxLagMs: inRange('maxLagMs', options.maxLagMs ?? 2500, 0, DAY),
    needsLease: typeof options.maxLagMs !== 'number',
    outageGraceMs: inRange('outageGraceMs', options.outageGraceMs ?? 0, 0, DAY),
    timeoutMs: inRange('timeoutMs', options.timeoutMs ?? 1000, 1, DAY),
    deadlineMs: options.timeoutMs ?? undefined,
    memory: inRange('memory', options.memory ?? 16 << 20, 0, 2 ** 32),
    filter,
    log,
    warn(kind, message) {
      const at = performance.now();
      if (at - (logged.get(kind) ?? -Infinity) < 60_000) return;
      if (logged.size >= 256) logged.clear();
      logged.set(kind, at);
      log(message);
    },
  };
}

export function inRange(name: string, value: number, least: number, most: number): number {
  if (Number.isFinite(value) && value >= least && value <= most) return value;
  throw new RangeError(`revokd: ${name} must be a number from ${least} to ${most}`);
}

/** A misspelled or removed option must not do less than was meant. One that is undefined counts as absent. */
export function refuseOthers(options: unknown, names: readonly string[]): void {
  if (typeof options !== 'object' || options === null) throw new TypeError('revokd: want the options as an object');
  const other = Object.keys(options).find((name) => !names.includes(name) && Reflect.get(options, name) !== undefined);
  if (other !== undefined) throw new TypeError(`revokd: there is no option ${other}, only ${names.join(', ')}`);
}
