import { createHash } from 'node:crypto';
import { count, isObject, list, malformed, text } from '../protocol.js';

/** A message that does not fit has no tag. */
const MAX_MESSAGE = 16 << 10;

/** The kinds of values, as a message names them. */
const STRING = 1;
const INTEGER = 2;

const message = Buffer.alloc(MAX_MESSAGE + 8);
const words = new DataView(message.buffer, message.byteOffset, message.length);

/** Hash is a SipHash that the node has begun, and that the values of a token finish. */
export class Hash {
  /** The tag of the stencil's example. */
  readonly example: number;
  private readonly state: DataView;
  private readonly size: number;
  private readonly parts: readonly (number | Uint8Array)[];

  /** It throws if the JSON is malformed. */
  constructor(json: unknown) {
    if (!isObject(json)) malformed();
    this.example = count(json.tag, 2 ** 32 - 1) | 0;
    this.state = new DataView(bytesOf(json.state).buffer);
    this.size = count(json.size);
    this.parts = list(json.parts).map((part) => (Number.isInteger(part) ? Number(part) : bytesOf(part)));
    if (this.state.byteLength !== 32 || this.size % 8 !== 0) malformed();
  }

  /** Returns the tag as a signed integer, or nothing if a part is missing. `signed` is absent for claims. */
  tag(groups: readonly (string | undefined)[], signed: string | undefined): number | undefined {
    let end = 0;
    for (const part of this.parts) {
      if (typeof part !== 'number') end = putBytes(end, part);
      else if (part > 0) end = putString(end, groups[part]);
      else if (part < 0) end = putInteger(end, groups[-part]);
      else end = putString(end, signed && createHash('sha256').update(signed).digest('hex'));
      if (end < 0) return undefined;
    }

    // The last word is filled with zeros, and ends with the length.
    const last = end | 7;
    for (let i = end; i < last; i++) message[i] = 0;
    message[last] = this.size + end;
    return finish(this.state, last + 1);
  }
}

function bytesOf(hex: unknown): Uint8Array {
  const bytes = Uint8Array.from(Buffer.from(text(hex), 'hex'));
  return typeof hex === 'string' && hex.length === 2 * bytes.length ? bytes : malformed();
}

// These add to the message, and return its new end, or -1.

function putBytes(at: number, bytes: Uint8Array): number {
  if (at + bytes.length > MAX_MESSAGE) return -1;
  for (let i = 0; i < bytes.length; i++) message[at + i] = bytes[i] ?? 0;
  return at + bytes.length;
}

function putString(at: number, value: string | undefined): number {
  if (value === undefined || at + 3 + value.length > MAX_MESSAGE) return -1;
  message[at] = STRING;
  words.setUint16(at + 1, value.length);
  return at + 3 + message.write(value, at + 3, 'latin1');
}

function putInteger(at: number, digits = ''): number {
  if (!/^-?\d{1,19}$/.test(digits) || at + 11 > MAX_MESSAGE) return -1;
  message[at] = INTEGER;
  words.setUint16(at + 1, 8);
  words.setBigInt64(at + 3, BigInt(digits));
  return at + 11;
}

/**
 * Runs SipHash-2-4 of 128 bits over the message, and returns the low 32 bits of the second half. BigInt would be far
 * slower, so each of v0 to v3 is a low and a high integer.
 */
function finish(state: DataView, length: number): number {
  let l0 = state.getInt32(0, true);
  let h0 = state.getInt32(4, true);
  let l1 = state.getInt32(8, true);
  let h1 = state.getInt32(12, true);
  let l2 = state.getInt32(16, true);
  let h2 = state.getInt32(20, true);
  let l3 = state.getInt32(24, true);
  let h3 = state.getInt32(28, true);

  // The two turns behind the message finish the two halves.
  for (let at = 0; at < length + 16; at += 8) {
    const low = at < length ? words.getInt32(at, true) : 0;
    const high = at < length ? words.getInt32(at + 4, true) : 0;
    l3 ^= low;
    h3 ^= high;
    if (at === length) l2 ^= 0xee;
    if (at > length) l1 ^= 0xdd;

    for (let rounds = at < length ? 2 : 4; rounds > 0; rounds--) {
      h0 = (h0 + h1 + carry(l0, l1)) | 0;
      l0 = (l0 + l1) | 0;
      h2 = (h2 + h3 + carry(l2, l3)) | 0;
      l2 = (l2 + l3) | 0;
      const l1r = ((l1 << 13) | (h1 >>> 19)) ^ l0;
      const h1r = ((h1 << 13) | (l1 >>> 19)) ^ h0;
      const l3r = ((l3 << 16) | (h3 >>> 16)) ^ l2;
      const h3r = ((h3 << 16) | (l3 >>> 16)) ^ h2;

      // A rotation by 32 bits swaps the halves: here of v0, and at the end of v2.
      const l0r = (h0 + l3r) | 0;
      h0 = (l0 + h3r + carry(h0, l3r)) | 0;
      l0 = l0r;
      const l2r = (l2 + l1r) | 0;
      l2 = (h2 + h1r + carry(l2, l1r)) | 0;
      h2 = l2r;
      l1 = ((l1r << 17) | (h1r >>> 15)) ^ h2;
      h1 = ((h1r << 17) | (l1r >>> 15)) ^ l2;
      l3 = ((l3r << 21) | (h3r >>> 11)) ^ l0;
      h3 = ((h3r << 21) | (l3r >>> 11)) ^ h0;
    }

    l0 ^= low;
    h0 ^= high;
  }
  return l0 ^ l1 ^ l2 ^ l3;
}

/** Returns the carry of an unsigned sum, without a branch that the processor would mispredict. */
function carry(a: number, b: number): number {
  return Number((a + b) >>> 0 < a >>> 0);
}
