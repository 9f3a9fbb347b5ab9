import { now, since, type Time } from './clock.js';
import { MAX_AFTER } from './protocol.js';

/** Own writes get half of what a node reads, and the header of a request gets the rest. */
const OWN_AFTER = MAX_AFTER / 2;

/** A healthy node's view is younger than this, so it lacks an older write only if that is lost. */
const LOST_MS = 5000;

export interface PendingWrite {
  /** Its consistency token. Several writes can have the same. */
  readonly after: string;
  readonly method: string;
  readonly noted: Time;
  /** JSON, which may hold a token and is never logged. Absent if the write must not be repeated. */
  body: string | undefined;
  /** When its repeat began. */
  repeated?: Time;
}

/** Pending has the writes of this process that the state may not have seen, oldest first. */
export class Pending extends Set<PendingWrite> {
  private latest: { readonly after: string; readonly noted: Time } | undefined;

  note(after: string, method: string, body: string | undefined): void {
    const noted = now();
    this.add({ after, method, body, noted });
    if (after) this.latest = { after, noted };
  }

  /** Returns the consistency token of the latest write while a node that seems healthy may still lack it. */
  recent(): string {
    return this.latest && since(this.latest.noted, now()) < LOST_MS ? this.latest.after : '';
  }

  /** Returns as many writes as one call can name. */
  oldest(): PendingWrite[] {
    const writes: PendingWrite[] = [];
    let length = 0;
    for (const write of this) {
      length += write.after.length + 1;
      if (length > OWN_AFTER && writes.length > 0) break;
      writes.push(write);
    }
    return writes;
  }

  /** Returns the writes that are lost, if a healthy node lacks one in a call that was sent at this time. */
  lost(sent: Time): PendingWrite[] {
    return [...this].filter(({ noted }) => since(noted, sent) >= LOST_MS);
  }
}
