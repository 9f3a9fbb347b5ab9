import { add, since, type Time } from '../clock.js';
import { count, list, malformed, text } from '../protocol.js';

export const MAX_BYTES = 64 << 20;

/** With so many added tags a new table is loaded, and with twice as many the old one is dropped. */
const MAX_ADDED = 1 << 16;

/** What an added tag takes in its map. */
const ADDED_BYTES = 40;

/** The floor of a record that is no cutoff. */
const ALWAYS = 2 ** 32 - 1;

const PROBES = 8;

/** Tags are spread evenly, so a bucket has at most so many cutoffs on average. */
const BUCKET = 16;

let versions = 0;

/** Table has the tags of a node's records up to a position. It only grows, so answers may come in any order. */
export class Table {
  readonly id: string;
  position: number;
  /** It changes with the content, and no other table has the same. */
  version = ++versions;
  /** How many bytes have been loaded. */
  offset = 0;
  private readonly data: DataView;
  private readonly bloom: number;
  private readonly cutoffs: number;
  /** Where the cutoffs of each bucket begin. A search through all of them would miss the processor's cache often. */
  private readonly starts: Int32Array;
  /** It turns a tag into its bucket. */
  private readonly shift: number;
  private readonly reload: Time;
  private readonly added = new Map<number, number>();

  /** Begins a download with the description in its first page. Like the methods, it throws for malformed JSON. */
  constructor(page: Record<string, unknown>, sent: Time) {
    const size = count(page.size, MAX_BYTES);
    this.id = idOf(page);
    this.position = count(page.position);
    this.bloom = count(page.bloom, size);
    this.cutoffs = (size - this.bloom) / 8;
    this.reload = add(sent, count(page.reload_ms));
    if (this.bloom === 0 || !Number.isInteger(this.cutoffs)) malformed();
    this.data = new DataView(new ArrayBuffer(size));
    this.shift = Math.clz32((this.cutoffs / BUCKET) | 1);
    this.starts = new Int32Array(2 ** (32 - this.shift) + 1).fill(this.cutoffs);
  }

  get complete(): boolean {
    return this.offset === this.data.byteLength;
  }

  get overfull(): boolean {
    return this.added.size >= 2 * MAX_ADDED;
  }

  get bytes(): number {
    return this.data.byteLength + ADDED_BYTES * this.added.size;
  }

  /** Reports whether a new table should replace this one, which still has the tags of evicted records. */
  isDue(at: Time): boolean {
    return this.added.size >= MAX_ADDED || since(this.reload, at) >= 0;
  }

  /** Takes a page, and returns false if it does not continue this download. */
  append(page: Record<string, unknown>): boolean {
    if (idOf(page) !== this.id || page.offset !== this.offset || page.position !== this.position) return false;
    if (page.size !== this.data.byteLength || page.bloom !== this.bloom) return false;
    // The decoder skips a wrong character, and stops at the end of the table.
    const data = text(page.data);
    const length = Buffer.from(this.data.buffer).write(data, this.offset, 'base64');
    if (length === 0 || data.length % 4 !== 0 || length !== Buffer.byteLength(data, 'base64')) malformed();

    const first = Math.max(0, (this.offset - this.bloom) >> 2);
    this.offset += length;
    this.index(first, Math.min(this.cutoffs, (this.offset - this.bloom) >> 2));
    return true;
  }

  /** Takes the pairs of tag and floor between the table's position, or an earlier one, and `to`. */
  extend(added: unknown, to: number): void {
    const numbers = list(added);
    for (let i = 0; i < numbers.length; i += 2) {
      const tag = count(numbers[i], ALWAYS) | 0;
      this.added.set(tag, Math.max(this.added.get(tag) ?? 0, count(numbers[i + 1], ALWAYS)));
    }
    if (numbers.length > 0) this.version = ++versions;
    this.position = Math.max(this.position, to);
  }

  /** Reports whether no record with this tag concerns a token of that time of issue. */
  passes(tag: number, issued: number): boolean {
    const floor = Math.max(this.added.get(tag) ?? 0, this.cutoff(tag));
    return floor <= issued && floor < ALWAYS && !this.inBloom(tag);
  }

  /** Enters the cutoffs of a page into `starts`. */
  private index(first: number, end: number): void {
    let last = first > 0 && first < end ? this.word(first - 1) >>> 0 : 0;
    let bucket = first > 0 ? (last >>> this.shift) + 1 : 0;
    for (let i = first; i < end; i++) {
      const tag = this.word(i) >>> 0;
      if (tag < last) malformed();
      last = tag;
      while (bucket <= tag >>> this.shift) this.starts[bucket++] = i;
    }
  }

  private inBloom(tag: number): boolean {
    const mixed = Math.imul(tag, 0x9e3779b1);
    const step = (mixed << 16) | (mixed >>> 16) | 1;
    // V8 divides integers only if it sees that all three numbers are unsigned.
    const bits = (8 * this.bloom) >>> 0;
    for (let i = 0; i < PROBES; i++) {
      const bit = (((tag + Math.imul(i, step)) >>> 0) % bits) >>> 0;
      if ((this.data.getUint8(bit >>> 3) & (1 << (bit & 7))) === 0) return false;
    }
    return true;
  }

  /** Returns the floor of a tag, or 0. */
  private cutoff(tag: number): number {
    const bucket = tag >>> this.shift;
    const end = this.starts[bucket + 1] ?? 0;
    for (let i = this.starts[bucket] ?? 0; i < end; i++) {
      if (this.word(i) === tag) return this.word(this.cutoffs + i) >>> 0;
    }
    return 0;
  }

  /** Reads from the tags of the cutoffs, which their floors follow. */
  private word(index: number): number {
    return this.data.getInt32(this.bloom + 4 * index, true);
  }
}

/** The id goes back to the node in a header. */
function idOf({ id }: Record<string, unknown>): string {
  const written = typeof id === 'string' ? id : String(count(id));
  return written.length <= 256 ? encodeURIComponent(written) : malformed();
}
