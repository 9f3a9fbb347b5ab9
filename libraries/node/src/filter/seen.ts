import { since, type Time } from '../clock.js';
import { OVERHEAD } from '../shelf.js';

/** A node lets no verdict be cached for longer. */
const KEEP_MS = 300_000;

/** A row has a digest, or 0 if it is free, and a reading of both clocks. */
const ROW = 3;

/**
 * Seen has the digests of the tokens that were cleared lately. To cache such a token would cost more than to clear it.
 *
 * It has two hash tables. When the newer one is full, it replaces the older one. Each takes more tokens than a cache of
 * so much memory could, so a token stays at least as long as its verdict would have.
 */
export class Seen {
  private readonly capacity: number;
  private size = 0;
  private newer: Float64Array;
  private older: Float64Array;

  constructor(memory: number) {
    this.capacity = Math.ceil(memory / OVERHEAD) + 1;
    this.newer = new Float64Array(ROW * Math.ceil(1.5 * this.capacity));
    this.older = new Float64Array(ROW);
  }

  has(digest: number, at: Time, graceMs: number): boolean {
    return [this.newer, this.older].some((table) => ageOf(table, rowOf(table, digest), at) < KEEP_MS + graceMs);
  }

  /** Reports whether the token is new. */
  add(digest: number, at: Time): boolean {
    const { newer, older } = this;
    const row = rowOf(newer, digest);
    const isNew = (newer[row] === 0 ? ageOf(older, rowOf(older, digest), at) : ageOf(newer, row, at)) >= KEEP_MS;
    if (newer[row] === 0) this.size++;
    newer[row] = digest;
    newer[row + 1] = at.mono;
    newer[row + 2] = at.wall;

    if (this.size === this.capacity) {
      this.newer = older.length === newer.length ? older.fill(0) : new Float64Array(newer.length);
      this.older = newer;
      this.size = 0;
    }
    return isNew;
  }
}

/** Returns where a table has a digest, or else where it would go. */
function rowOf(table: Float64Array, digest: number): number {
  let row = ROW * ((digest & 0x3fffffff) % ((table.length / ROW) | 0));
  while (table[row] !== digest && table[row] !== 0) row = row + ROW < table.length ? row + ROW : 0;
  return row;
}

function ageOf(table: Float64Array, row: number, at: Time): number {
  return table[row] === 0 ? Infinity : since({ mono: table[row + 1] ?? 0, wall: table[row + 2] ?? 0 }, at);
}
