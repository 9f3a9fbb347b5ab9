// Reads the text of a token for the filter. It works on bytes, because a regular expression or a decoder of Node.js
// takes several times as long for random characters.

import { randomInt } from 'node:crypto';
import { TextEncoder } from 'node:util';
import type { Subject } from '../protocol.js';

const MAX_TEXT = 8 << 10;

const encoder = new TextEncoder();

/** The text in UTF-8, and a word of padding. */
const bytes = Buffer.alloc(3 * MAX_TEXT + 4);
const words = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

/** The value of each character of base64url, and -1 for all other bytes. */
const SEXTETS = Int8Array.from({ length: 256 }, (_, byte) =>
  'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_'.indexOf(String.fromCharCode(byte)),
);

/** Odd factors of this process, so that nobody can choose two texts with one digest. */
const FACTORS = Int32Array.of(randomInt(2 ** 32) | 1, randomInt(2 ** 32) | 1);

/** A token as stencils read it. */
export interface Specimen {
  /** The header's text, or for claims their key id in brackets. */
  readonly context: string;
  /** Its bytes as Latin-1. */
  readonly payload: string;
  readonly signed: string | undefined;
  /** A hash of the whole text, from 1 to 2^53. */
  readonly digest: number;
}

/**
 * Is a quicker `aboutToken` for a token without "Bearer" or spaces. It checks only the form of the signature, because a
 * text that is cached or fits a stencil has a good one.
 */
export function subjectOf(token: string): Subject | undefined {
  const dot = token.indexOf('.', token.indexOf('.') + 1);
  if (dot < 0 || token.length > MAX_TEXT || token[0] !== 'e') return undefined;
  const { written } = encoder.encodeInto(token.slice(dot + 1), bytes);
  let all = 0;
  for (let i = 0; i < written; i++) all |= sextet(words.getUint8(i));
  return all < 0 ? undefined : { text: token.slice(0, dot) };
}

/** Returns nothing for a token that can fit no stencil. */
export function specimenOf({ text, claims }: Subject): Specimen | undefined {
  if (text.length > MAX_TEXT) return undefined;
  const length = encoder.encodeInto(text, bytes).written;
  const digest = digestOf(length);
  if (claims) {
    const context = JSON.stringify(claims.keyId === undefined ? [] : [claims.keyId]);
    return { context, payload: Buffer.from(claims.payload).toString('latin1'), signed: undefined, digest };
  }

  const dot = text.indexOf('.');
  const end = length === text.length ? decode(dot + 1, length) : -1;
  if (end < 0) return undefined;
  return { context: text.slice(0, dot), payload: bytes.toString('latin1', 0, end), signed: text, digest };
}

function digestOf(length: number): number {
  const first = FACTORS[0] ?? 1;
  const second = FACTORS[1] ?? 1;
  let a = length;
  let b = first;
  words.setInt32(length, 0);
  for (let at = 0; at <= length; at += 4) {
    a = Math.imul(a ^ words.getInt32(at, true), first);
    a = (a << 15) | (a >>> 17);
    b = Math.imul((b + a) | 0, second);
    b = (b << 13) | (b >>> 19);
  }
  return (a >>> 11) * 2 ** 32 + (b >>> 0) + 1;
}

/** Decodes canonical base64url to the start of the bytes, and returns its length, or -1. */
function decode(from: number, to: number): number {
  const missing = (from - to) & 3;
  words.setInt32(to, 0x41414141); // "AAAA" stands for zeros.
  let all = 0;
  let group = 0;
  let end = 0;
  for (let at = from; at < to; at += 4) {
    const word = words.getInt32(at, true);
    group = (sextet(word) << 18) | (sextet(word >> 8) << 12) | (sextet(word >> 16) << 6) | sextet(word >> 24);
    all |= group;
    words.setInt32(end, group << 8);
    end += 3;
  }
  const spare = group & ((1 << (8 * missing)) - 1);
  return all < 0 || missing === 3 || spare !== 0 ? -1 : end - missing;
}

function sextet(word: number): number {
  return SEXTETS[word & 0xff] ?? -1;
}
