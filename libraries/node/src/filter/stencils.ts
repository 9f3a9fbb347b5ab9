import { NEVER, since, type Time } from '../clock.js';
import { isObject, type Question, type Subject, text } from '../protocol.js';
import type { Seen } from './seen.js';
import { type Specimen, specimenOf } from './specimen.js';
import { type Fit, Stencil } from './stencil.js';
import { UNMATCHED } from './tally.js';

const MAX_STENCILS = 32;
const MAX_EVICTED = 32;

/** A pattern takes time to compile, so a new stencil is asked for at most so often, and so is a renewal. */
const ASK_MS = 250;

/** The node learns from the tokens that it sees, so it gets one of a stencil that is so old. */
const RENEW_MS = 60_000;

/** A stencil on trial gets at most so many tokens, or so much time, to clear one. */
const TRIAL_MISSES = 512;
const TRIAL_MS = 60_000;

const CROWDED =
  `tokens have more than ${MAX_STENCILS} layouts: ` + 'each issuer, header, and set or order of claim names makes one';

/** Stencils has those of one state, newest first. `voided` is the position at which slot 0 has changed last. */
export class Stencils {
  /** Why the latest token without a stencil has none. */
  remark: string | undefined;
  private all: Stencil[] = [];
  /** The tokens that these have cleared have no cached verdict, so they need them in an outage. Newest first. */
  private evicted: Stencil[] = [];
  /** The newest, if there are too many layouts. */
  private trial: Stencil | undefined;
  /** The tokens that have fitted none since then. */
  private misses = 0;
  /** The misses that a trial lasts. */
  private patience = 1;
  private asked = NEVER;
  /** Renewals have their own turn, or a flood of odd tokens would let the useful stencils expire. */
  private renewed = NEVER;
  private sampled = NEVER;

  /** In an outage an automatic filter clears only the tokens in use. Any other needs a stencil for new ones too. */
  constructor(private readonly automatic: boolean) {}

  get size(): number {
    return this.all.length;
  }

  get(id: number): Stencil | undefined {
    for (const stencil of this.all) if (stencil.id === id) return stencil;
    for (const stencil of this.evicted) if (stencil.id === id) return stencil;
    return undefined;
  }

  /** Returns what the newest valid stencil reads from a token. For a token in `seen`, evicted ones count too. */
  fit(subject: Subject, voided: number, at: Time, graceMs: number, seen: Seen | undefined): Fit | undefined {
    const specimen = this.all.length > 0 ? specimenOf(subject) : undefined;
    if (!specimen) return undefined;
    const fit = firstFit(this.all, specimen, voided, at, graceMs);
    if (fit || !seen?.has(specimen.digest, at, graceMs)) return fit;
    return firstFit(this.evicted, specimen, voided, at, graceMs);
  }

  /** Counts a token that has fitted none. */
  miss(): void {
    this.misses++;
    this.remark ??= UNMATCHED;
  }

  /** Reports whether this check is the one that goes to the node, to renew its stencil. */
  samples(stencil: Stencil, at: Time): boolean {
    if (!isOld(stencil, at) || since(this.renewed, at) < ASK_MS || since(this.sampled, at) < ASK_MS) return false;
    this.sampled = at;
    return true;
  }

  /** Returns the index of the question for which a call is to ask for a stencil, or -1. */
  want(questions: readonly Question[], voided: number, at: Time): number {
    const valid = (stencil: Stencil): boolean => stencil.isValid(voided, at, 0);
    const learns = since(this.asked, at) >= ASK_MS && !this.isOnTrial(at);
    const renews = since(this.renewed, at) >= ASK_MS && this.all.some((old) => isOld(old, at) && valid(old));
    if (!learns && !renews) return -1;

    for (const [index, question] of questions.entries()) {
      const specimen = !question.watched && specimenOf(question);
      if (!specimen) continue;
      const stencil = this.all.find((old) => valid(old) && old.matches(specimen));
      if (stencil && renews && isOld(stencil, at)) {
        this.renewed = at;
        return index;
      }
      if (!stencil && learns) {
        this.asked = at;
        return index;
      }
    }
    return -1;
  }

  /** Takes the answer about a token for which a stencil was wanted. */
  take(answer: unknown, example: Subject, position: number, sent: Time, voided: number): void {
    const specimen = specimenOf(example);
    if (!specimen || !isObject(answer)) return;
    if (answer.stencil === undefined) {
      this.remark = text(answer.no_stencil) || this.remark;
      return;
    }
    try {
      this.add(new Stencil(answer.stencil, specimen, position, sent), voided);
    } catch {
      // The error may quote the pattern.
      this.remark = 'the node has sent a stencil that is malformed or too large';
    }
  }

  private isOnTrial(at: Time): boolean {
    const { trial } = this;
    return trial?.used === -Infinity && this.misses < this.patience && since(trial.sent, at) < TRIAL_MS;
  }

  private add(stencil: Stencil, voided: number): void {
    const same = this.all.find((old) => isSame(old, stencil));
    if (same) stencil.used = same.used;
    const kept = same ? this.all.filter((old) => old !== same) : this.makeRoom(stencil, voided);
    if (!same || this.remark === UNMATCHED) this.remark = this.trial && CROWDED;
    this.all = kept.length < MAX_STENCILS ? [stencil, ...kept] : kept;
  }

  /** Returns those that stay. Odd tokens push out each other's stencils, and not those that clear tokens. */
  private makeRoom(stencil: Stencil, voided: number): Stencil[] {
    const valid = this.all.filter((old) => old.isValid(voided, stencil.sent, 0));
    const useful = this.all.filter((old) => old.used > -Infinity);
    const failed = valid.some((old) => old === this.trial && old.used === -Infinity);
    const wasted = this.size >= MAX_STENCILS && useful.length < MAX_STENCILS / 2;
    const crowded = failed || wasted || valid.length >= MAX_STENCILS;
    this.patience = failed ? Math.min(2 * this.patience, TRIAL_MISSES) : Math.max(this.patience / 2, 1);
    this.trial = crowded ? stencil : undefined;
    this.misses = 0;

    // Each that has cleared nothing would slow every search down.
    const kept = crowded ? useful : this.all;
    if (kept.length < MAX_STENCILS) return kept;
    let leaving = kept.find((old) => !valid.includes(old));
    leaving ??= kept.reduce((least, old) => (old.used <= least.used ? old : least));
    return this.evict(leaving, voided, stencil.sent) ? kept.filter((old) => old !== leaving) : kept;
  }

  /** Reports whether a stencil may leave. It must stay if its tokens would have nothing in an outage. */
  private evict(stencil: Stencil, voided: number, at: Time): boolean {
    if (stencil.used === -Infinity) return true;
    const evicted = [stencil, ...this.evicted.filter((old) => !isSame(old, stencil))];
    if (evicted.length > MAX_EVICTED) {
      // One that has ended stays until now, because the outage grace may extend it.
      const ended = evicted.map((old) => old.isValid(voided, at, 0)).lastIndexOf(false);
      if (ended < 0 && this.automatic) return false;
      evicted.splice(ended, 1); // With -1, the oldest goes.
    }
    this.evicted = evicted;
    return true;
  }
}

function firstFit(stencils: Stencil[], specimen: Specimen, voided: number, at: Time, graceMs: number): Fit | undefined {
  for (const stencil of stencils) {
    const fit = stencil.isValid(voided, at, graceMs) && stencil.fit(specimen);
    if (fit) return fit;
  }
  return undefined;
}

function isSame(a: Stencil, b: Stencil): boolean {
  return a.context === b.context && a.pattern.source === b.pattern.source;
}

export function isOld(stencil: Stencil, at: Time): boolean {
  return since(stencil.sent, at) >= RENEW_MS;
}
