import { NEVER, since, type Time } from '../clock.js';
import type { Question, Subject } from '../protocol.js';
import { type Fit, specimenOf, type Stencil } from './stencil.js';

const MAX_STENCILS = 32;

/** A pattern takes time to compile, so a new stencil is asked for at most so often, and so is a renewal. */
const ASK_MS = 250;

/** The node learns from the tokens that it sees, so it gets one of a stencil that is so old. */
const RENEW_MS = 60_000;

/** Stencils has those of one state, newest first. `voided` is the position at which slot 0 has changed last. */
export class Stencils {
  private all: Stencil[] = [];
  private asked = NEVER;
  /** Renewals have their own turn, or a flood of odd tokens would let the useful stencils expire. */
  private renewed = NEVER;
  private sampled = NEVER;

  get size(): number {
    return this.all.length;
  }

  get(id: number): Stencil | undefined {
    for (const stencil of this.all) if (stencil.id === id) return stencil;
    return undefined;
  }

  /** Returns what the newest valid stencil reads from a token. */
  fit(subject: Subject, voided: number, at: Time, graceMs: number): Fit | undefined {
    const specimen = this.all.length > 0 ? specimenOf(subject) : undefined;
    if (!specimen) return undefined;
    for (const stencil of this.all) {
      const fit = stencil.isValid(voided, at, graceMs) && stencil.fit(specimen);
      if (fit) return fit;
    }
    return undefined;
  }

  /** Reports whether this check is the one that goes to the node, to renew its stencil. */
  samples(stencil: Stencil, at: Time): boolean {
    if (!isOld(stencil, at) || since(this.renewed, at) < ASK_MS || since(this.sampled, at) < ASK_MS) return false;
    this.sampled = at;
    return true;
  }

  /** Returns the index of the question for which a call is to ask for a stencil, or -1. */
  want(questions: readonly Question[], voided: number, at: Time): number {
    for (const [index, question] of questions.entries()) {
      if (question.watched) continue;
      const stencil = this.get(this.fit(question, voided, at, 0)?.stencil ?? 0);
      if (stencil && isOld(stencil, at) && since(this.renewed, at) >= ASK_MS) {
        this.renewed = at;
        return index;
      }
      if (!stencil && since(this.asked, at) >= ASK_MS && specimenOf(question)) {
        this.asked = at;
        return index;
      }
    }
    return -1;
  }

  add(stencil: Stencil, voided: number, at: Time): void {
    const { context, pattern } = stencil;
    let leaving = this.all.find((old) => old.context === context && old.pattern.source === pattern.source);
    if (leaving) {
      stencil.used = leaving.used;
    } else if (this.all.length === MAX_STENCILS) {
      // Those that have cleared nothing go first, so odd tokens only push out each other's stencils.
      leaving = this.all.find((old) => !old.isValid(voided, at, 0));
      leaving ??= this.all.reduce((least, old) => (old.used <= least.used ? old : least));
    }
    this.all = [stencil, ...this.all.filter((old) => old !== leaving)];
  }
}

export function isOld(stencil: Stencil, at: Time): boolean {
  return since(stencil.sent, at) >= RENEW_MS;
}
