// The filter clears tokens that the process has never seen. Its rules are in docs/contributing/sync.md#the-filter.

import { add, now, since, type Time } from './clock.js';
import { Loader } from './filter/loader.js';
import { Seen } from './filter/seen.js';
import { specimenOf, subjectOf } from './filter/specimen.js';
import { type FilterStatus, warningOf } from './filter/status.js';
import type { Fit } from './filter/stencil.js';
import { isOld, Stencils } from './filter/stencils.js';
import type { Table } from './filter/table.js';
import { AHEAD, BEHIND, LIMITED, LISTED, Tally, UNMATCHED, UNREADABLE } from './filter/tally.js';
import { aboutToken, list, type Question, type Subject, type Sync } from './protocol.js';
import type { Settings } from './settings.js';
import type { Entry, State } from './state.js';
import type { Verdict } from './verdict.js';

/** A busy token goes through all the rules so often, unless something changes. */
const AGAIN_MS = 1000;

/** What a call asks of the filter. */
export interface Request {
  /** The header Revokd-Filter. */
  readonly header: string;
  /** The index of the question for which it wants a stencil, or -1. */
  readonly stencil: number;
}

/** The circumstances of a check. */
export interface Terms {
  readonly graceMs: number;
  readonly outage: boolean;
  readonly leased: boolean;
  /** The check has not yet tried a node. */
  readonly first: boolean;
}

/** Filter has the table and the stencils of the checker's current state. The checker decides when they count. */
export class Filter {
  cleared = 0;
  /** How many of those checks a node knows of. */
  private reported = 0;
  private unmatched = 0;
  private readonly automatic: boolean;
  private loader: Loader;
  private stencils: Stencils;
  private seen: Seen | undefined;
  private readonly tally: Tally;
  private warned = false;
  private readonly log: (message: string) => void;

  constructor(private readonly settings: Pick<Settings, 'filter' | 'memory' | 'log'>) {
    this.automatic = settings.filter === undefined;
    this.log = this.automatic ? () => undefined : settings.log;
    this.loader = this.newLoader();
    this.stencils = new Stencils(this.automatic);
    this.tally = new Tally(this.log);
  }

  get loaded(): boolean {
    return this.loader.table !== undefined;
  }

  get more(): boolean {
    return this.loader.more;
  }

  /** Forgets what the former state's node has said. The result undoes that. */
  begin(): () => void {
    const { loader, stencils, seen } = this;
    this.loader = this.newLoader();
    this.stencils = new Stencils(this.automatic);
    this.seen = undefined;
    return () => {
      this.loader = loader;
      this.stencils = stencils;
      this.seen = seen;
    };
  }

  /** Counts the tokens that the state's node has been asked about. */
  asked(tokens: number): void {
    if (!this.loaded) this.loader.calls += tokens;
  }

  /** Returns what `clears` needs of a token, or the verdict about what is none. */
  read(token: unknown): Subject | Verdict {
    return (typeof token === 'string' && subjectOf(token)) || aboutToken(token);
  }

  /** Reports whether `clears` has just found a token active, and would do so again. */
  stillClears({ position }: State, fit: Fit, at: Time): boolean {
    return fit.position === position && since(fit.until, at) < 0;
  }

  /** Reports whether a token is active. `entry` is what the state has about it. */
  clears(state: State, subject: Subject, entry: Entry | undefined, at: Time, terms: Terms): boolean {
    const { table } = this.loader;
    if (!table) return false;
    if (table.position < state.position) return this.miss(BEHIND, terms);
    // A call that the filter could spare a token must not lock its user out.
    const canAsk = terms.first && !terms.outage;
    if (canAsk && !entry?.fit && this.tally.skips()) return this.miss(this.tally.cause, terms);
    const { stencils } = this;
    const { voided } = state;

    let fit = entry?.fit;
    let stencil = fit && stencils.get(fit.stencil);
    if (!stencil?.isValid(voided, at, terms.graceMs) || isOld(stencil, at)) {
      fit = stencils.fit(subject, voided, at, terms.graceMs, canAsk ? undefined : this.seen);
      stencil = fit && stencils.get(fit.stencil);
    }
    if (!fit || !stencil) return this.miss(specimenOf(subject) ? UNMATCHED : UNREADABLE, terms);

    if (!stencil.allows(fit, at)) return this.miss(LIMITED, terms);
    if (!passes(table, fit)) return this.miss(LISTED, terms);
    // An outage admits only the tokens that would have a cached verdict without the filter.
    const admitsNew = terms.leased || !this.automatic;
    const seen = (this.seen ??= new Seen(this.settings.memory));
    if (!admitsNew && !seen.has(fit.digest, at, terms.graceMs)) return false;
    if (canAsk && stencil.isAhead(fit, at)) return this.miss(AHEAD, terms);
    if (canAsk && stencils.samples(stencil, at)) return false;

    stencil.used = at.mono;
    if (!entry?.fit) this.tally.hit();
    if (!admitsNew) return true;
    if (seen.add(fit.digest, at)) this.loader.calls++;
    else if (fit.stencil !== entry?.fit?.stencil) state.rememberFit(subject.text, fit);
    if (fit === entry?.fit) {
      fit.position = state.position;
      fit.until = add(at, Math.min(AGAIN_MS, stencil.leftMs(fit, at)));
    }
    return true;
  }

  /** Returns nothing if the call needs no header. With `loads` it may bring a page. */
  request(state: State, questions: readonly Question[], loads: boolean, leased: boolean): Request | undefined {
    const at = now();
    const { loader } = this;
    if (questions.length === 0) loader.more = false;
    if (loader.rests(at)) return undefined;
    const parameters = loader.parameters(loads, at, leased, this.cleared - this.reported);
    if (loads) this.reported = this.cleared;
    const searches = questions.length > 0 && !loader.dormant && this.tally.searches(at);
    const stencil = searches ? this.stencils.want(questions, state.voided, at) : -1;
    if (stencil >= 0) parameters.push(`stencil=${stencil}`);
    return parameters.length > 0 ? { header: parameters.join('&'), stencil } : undefined;
  }

  /** Takes an answer of the state's run. `example` is the question that wanted a stencil, if it was found active. */
  take(state: State, sync: Sync, sent: Time, { stencil }: Request, example: Question | undefined): void {
    const { loader } = this;
    if (loader.rests(now())) return;
    loader.take(sync.body.filter, sent);
    // The answer outlives the next call, and pages that survive collections make V8 grow its heap by 25 MB.
    sync.body.filter = undefined;
    if (loader.table) this.warned = false;
    if (loader.refusal) {
      this.stencils = new Stencils(this.automatic);
      if (!this.warned) this.log(warningOf(loader.refusal));
      this.warned = true;
      return;
    }

    if (!example) return;
    this.stencils.take(list(sync.body.answers)[stencil], example, sync.position, sent, state.voided);
    this.tally.streak = 0;
  }

  status(): FilterStatus | undefined {
    const { table, refusal, dormant } = this.loader;
    if (dormant && !refusal) return undefined;
    const missed = this.tally.reason(this.stencils.remark);
    return {
      state: refusal?.state ?? (table ? 'on' : 'loading'),
      reason: refusal?.reason ?? (table ? missed : 'the follower loads the filter after the first check'),
      cleared: this.cleared,
      unmatched: this.unmatched,
      stencils: this.stencils.size,
      bytes: table?.bytes ?? 0,
    };
  }

  private newLoader(): Loader {
    return new Loader(this.automatic ? Math.floor(2 * this.settings.memory) : undefined);
  }

  private miss(cause: string, { first }: Terms): false {
    if (!first) return false;
    if (cause === UNMATCHED || cause === UNREADABLE) this.unmatched++;
    if (cause === UNMATCHED) this.stencils.miss();
    this.tally.miss(cause, this.stencils.remark);
    return false;
  }
}

function passes(table: Table, fit: Fit): boolean {
  if (fit.passed === table.version) return true;
  for (const tag of fit.tags) if (!table.passes(tag, fit.issued)) return false;
  fit.passed = table.version;
  return true;
}
