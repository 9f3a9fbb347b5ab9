/** A longer token is not remembered. */
const MAX_TEXT = 8 << 10;

/** What an entry takes beside its text: the objects and its place in the map. */
export const OVERHEAD = 400;

const PLACES = 1 << 15;

const SKETCH_BITS = 16;

/** A sketch reads so many characters of a text. */
const SAMPLES = 16;

export interface Item {
  /** The key. It is a copy, because a part of a header would keep the whole header in memory. */
  readonly text: string;
  readonly bytes: number;
  /** Its place in the index, or -1. */
  place: number;
}

export function item(text: string, moreBytes: number): Item {
  const width = /[^\0-\xff]/.test(text) ? 2 : 1;
  const copy = JSON.parse(JSON.stringify(text)) as string;
  return { text: copy, bytes: width * text.length + moreBytes + OVERHEAD, place: -1 };
}

/**
 * Shelf is a map by the text of a token, which drops the oldest items beyond a size.
 *
 * A Map would hash the whole text in each request, which takes longer than all the rest of a check. So an index by the
 * last characters of the signature stands before it. The index only suggests an item: the caller compares the text.
 */
export class Shelf<T extends Item> {
  bytes = 0;
  private readonly items = new Map<string, T>();
  private readonly index = new Array<T | undefined>(PLACES).fill(undefined);
  /** How many items have each sketch. */
  private readonly sketches = new Int32Array(1 << SKETCH_BITS);

  constructor(private readonly limit: number) {}

  get size(): number {
    return this.items.size;
  }

  get(text: string): T | undefined {
    return this.items.get(text);
  }

  /** Is false for most texts that the shelf lacks, and several times as fast as `get`. */
  mayHave(text: string): boolean {
    return this.sketches[sketchOf(text)] !== 0;
  }

  suggest(token: string): T | undefined {
    return this.index[placeOf(token)];
  }

  /** Makes the index suggest an item of this shelf for a token. */
  point(token: string, item: T): void {
    this.unpoint(item);
    this.index[(item.place = placeOf(token))] = item;
  }

  /** Replaces the item with the same text. One that is too large is left out. */
  put(item: T): void {
    this.delete(item.text);
    if (item.text.length > MAX_TEXT || item.bytes > this.limit) return;
    if (this.bytes + item.bytes > this.limit) {
      // A Map finds its first key slowly after many deletions, so several items go at once.
      for (const text of this.items.keys()) {
        this.delete(text);
        if (this.bytes + item.bytes <= this.limit - this.limit / 64) break;
      }
    }
    this.items.set(item.text, item);
    this.count(item, 1);
  }

  delete(text: string): void {
    const item = this.items.get(text);
    if (!item) return;
    this.items.delete(text);
    this.unpoint(item);
    this.count(item, -1);
  }

  private count({ text, bytes }: T, items: number): void {
    const sketch = sketchOf(text);
    this.sketches[sketch] = (this.sketches[sketch] ?? 0) + items;
    this.bytes += items * bytes;
  }

  private unpoint(item: T): void {
    if (item.place >= 0 && this.index[item.place] === item) this.index[item.place] = undefined;
  }
}

/** Hashes characters from all over a text. */
function sketchOf(text: string): number {
  const step = Math.ceil(text.length / SAMPLES) | 0;
  let hash = 0;
  for (let i = text.length - 1; i >= 0; i -= step) hash = Math.imul(hash + text.charCodeAt(i), 0x9e3779b1);
  return hash >>> (32 - SKETCH_BITS);
}

function placeOf(token: string): number {
  const end = token.length;
  if (end < 5) return 0;
  const high = (token.charCodeAt(end - 5) << 24) | (token.charCodeAt(end - 4) << 16);
  return Math.imul(high | (token.charCodeAt(end - 3) << 8) | token.charCodeAt(end - 2), 0x9e3779b1) >>> 17;
}
