import { NEVER, since, type Time } from '../clock.js';
import { count, isObject, list, malformed } from '../protocol.js';
import { Hash } from './hash.js';
import type { Specimen } from './specimen.js';

/** A longer pattern would hold up the event loop while it compiles. */
const MAX_PATTERN = 32 << 10;

const MAX_TAGS = 64;

/**
 * Most values of a pattern are PLAIN. V8 matches QUICK three times as fast, because it counts nothing and its branches
 * are predictable. The two are the same for a payload without a backslash and without a value that is too long.
 */
const PLAIN = String.raw`[ !#-\[\]-~]{1,512}`;
const QUICK = '[ !#-~]+';

/** A value that is too long for PLAIN covers one of the blocks of this size. */
const BLOCK = 256;

let ids = 0;

/** What a stencil has read from a token. */
export interface Fit {
  /** The stencil's id. A reference would keep an evicted pattern in memory. */
  readonly stencil: number;
  readonly digest: number;
  readonly issued: number;
  readonly end: number;
  readonly tags: readonly number[];
  /** The version of the table that the tags have passed last. */
  passed: number;
  /** While the state has this position, the token needs no second look until that time. */
  position: number;
  until: Time;
}

/** Stencil describes the tokens that differ from an example only in their values. */
export class Stencil {
  readonly id = ++ids;
  readonly context: string;
  readonly pattern: RegExp;
  /** When it has cleared a token last, on the monotonic clock. */
  used = -Infinity;
  private readonly quick: RegExp;
  private readonly issued: number;
  private readonly end: number;
  private readonly life: number;
  private readonly earliest: number;
  private readonly latest: number;
  private readonly newestMs: number;
  private readonly keepMs: number;
  private readonly tags: readonly number[];
  private readonly hashes: readonly Hash[];

  /** It throws if the JSON is malformed, or does not give the node's own tags for the example. */
  constructor(
    json: unknown,
    example: Specimen,
    private readonly position: number,
    readonly sent: Time,
  ) {
    if (!isObject(json) || typeof json.pattern !== 'string' || json.pattern.length > MAX_PATTERN) malformed();
    this.context = Buffer.from(example.context).toString(); // A part of a token would keep all of it in memory.
    this.pattern = new RegExp(`^(?:${new RegExp(json.pattern).source})$`);
    this.quick = new RegExp(this.pattern.source.replaceAll(PLAIN, QUICK));
    this.issued = count(json.issued);
    this.end = count(json.end);
    this.life = seconds(json.life);
    this.earliest = seconds(json.earliest);
    this.latest = seconds(json.latest);
    this.newestMs = json.newest_ms === undefined ? Infinity : count(json.newest_ms);
    this.keepMs = count(json.keep_ms);
    this.tags = list(json.tags).map((tag) => count(tag, 2 ** 32 - 1) | 0);
    this.hashes = list(json.hashes).map((hash) => new Hash(hash));
    if (this.end === 0 || this.tags.length + this.hashes.length > MAX_TAGS) malformed();

    const { tags } = this.fit(example) ?? malformed();
    if (this.hashes.some((hash, i) => hash.example !== tags[i])) malformed();
  }

  /** `voided` is the position at which slot 0 has changed last. */
  isValid(voided: number, at: Time, graceMs: number): boolean {
    return voided <= this.position && since(this.sent, at) < this.keepMs + graceMs;
  }

  matches({ context, payload }: Specimen): boolean {
    return context === this.context && this.patternFor(payload).test(payload);
  }

  fit({ context, payload, signed, digest }: Specimen): Fit | undefined {
    if (context !== this.context) return undefined;
    const groups = this.patternFor(payload).exec(payload);
    if (!groups) return undefined;
    const issued = this.issued === 0 ? 0 : numberOf(groups[this.issued]);
    const end = numberOf(groups[this.end]);
    if (Number.isNaN(issued + end)) return undefined;

    const tags: number[] = [];
    for (const hash of this.hashes) {
      const tag = hash.tag(groups, signed);
      if (tag === undefined) return undefined;
      tags.push(tag);
    }
    for (const tag of this.tags) tags.push(tag);
    return { stencil: this.id, digest, issued, end, tags, passed: -1, position: -1, until: NEVER };
  }

  /** Reports whether the node would have no objection to the times of a token. */
  allows({ issued, end }: Fit, at: Time): boolean {
    if (end < issued || end - issued > this.life) return false;
    return end >= this.earliest + since(this.sent, at) / 1000 && end <= this.latest;
  }

  /** Returns for how long the stencil stays valid and allows a token. */
  leftMs({ end }: Fit, at: Time): number {
    return Math.min(this.keepMs, 1000 * (end - this.earliest)) - since(this.sent, at);
  }

  /** Reports whether a token is dated in the future. */
  isAhead({ issued, end }: Fit, at: Time): boolean {
    return 1000 * (issued || end) > this.newestMs + since(this.sent, at);
  }

  private patternFor(payload: string): RegExp {
    if (payload.includes('\\')) return this.pattern;
    for (let at = 0; at + BLOCK <= payload.length; at += BLOCK) {
      const quote = payload.indexOf('"', at);
      if (quote < 0 || quote >= at + BLOCK) return this.pattern;
    }
    return this.quick;
  }
}

/** Returns NaN for anything but digits. `Number` takes several times as long. */
function numberOf(digits = ''): number {
  let value = digits === '' ? NaN : 0;
  for (let i = 0; i < digits.length; i++) {
    const digit = digits.charCodeAt(i) - 0x30;
    value = digit >= 0 && digit <= 9 ? 10 * value + digit : NaN;
  }
  return value;
}

function seconds(value: unknown): number {
  return Number.isSafeInteger(value) ? Number(value) : malformed();
}
