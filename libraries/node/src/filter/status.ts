export interface FilterStatus {
  /** With `role`, `too_large` and `unsupported` the client asks about each new token, as it does while it loads. */
  readonly state: 'loading' | 'on' | 'role' | 'too_large' | 'unsupported';
  /** Why the state is not `on`, or else why some of the latest new tokens have needed a call. */
  readonly reason: string | undefined;
  /** Checks that the filter has answered. They also count as hits. */
  readonly cleared: number;
  /** Checks whose token fitted no stencil. */
  readonly unmatched: number;
  readonly stencils: number;
  readonly bytes: number;
}

/** Returns the status of a client that has the setting, but can have no filter. */
export function withoutFilter(state: FilterStatus['state'], reason: string): FilterStatus {
  return { state, reason, cleared: 0, unmatched: 0, stencils: 0, bytes: 0 };
}

export function warningOf({ state, reason = '' }: Pick<FilterStatus, 'state' | 'reason'>): string {
  return `the filter is off (${state}), so each new token needs a call: ${reason}`;
}
