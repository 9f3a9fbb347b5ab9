// The cache for the rows of API keys. docs/guide/api-keys.md has its rules.

import { createHash } from 'node:crypto';
import type { CheckOptions, Client } from './client.js';
import { now, since, type Time } from './clock.js';
import { isObject } from './protocol.js';
import { DAY, inRange, refuseOthers } from './settings.js';
import { seat } from './stand-in.js';
import { messageOf } from './verdict.js';
import { common, type Id, idOf, type Receipt, type WriteOptions } from './writes.js';

/** The claims by which revocations name a row, such as `{ api_key_id: 7, sub: 'ann', tenant_id: 'acme' }`. */
export type Names = Readonly<Record<string, Id>>;

/** What the database has for a key. */
export type Loaded<Row> = { readonly row: Row; readonly claims: Names } | null | undefined;

export interface RowsOptions {
  /** The row that was read first leaves first. Default: 10 000. */
  maxRows?: number | undefined;
  /** How long a row is used without any revocation. Default: 5 minutes. */
  maxAgeMs?: number | undefined;
  /** How far this clock may be ahead of a node's, plus how far the database may be behind. Default: 5 s. */
  skewMs?: number | undefined;
}

interface Held<Row> {
  readonly row: Row;
  readonly claims: object;
  readonly read: Time;
}

/** Rows keeps the rows of API keys in memory, and reads a row again when its key, user or tenant is revoked. */
export class Rows<Row> {
  /** By the hash of the key, so that the cache holds no secret. */
  private readonly held = new Map<string, Held<Row>>();
  private readonly maxRows: number;
  private readonly maxAgeMs: number;
  private readonly skewMs: number;
  private double = seat.node;

  constructor(
    private readonly revokd: Pick<Client, 'checkClaims' | 'write'>,
    private readonly load: (key: string) => Loaded<Row> | Promise<Loaded<Row>>,
    options: RowsOptions = {},
  ) {
    refuseOthers(options, ['maxRows', 'maxAgeMs', 'skewMs']);
    this.maxRows = inRange('maxRows', options.maxRows ?? 10_000, 1, 2 ** 23);
    this.maxAgeMs = inRange('maxAgeMs', options.maxAgeMs ?? 300_000, 0, DAY);
    this.skewMs = inRange('skewMs', options.skewMs ?? 5000, 0, DAY);
  }

  /** Returns the row of a key, or undefined. Callers share a row, and must not change it. */
  async get(key: string | null | undefined, options?: CheckOptions): Promise<Row | undefined> {
    if (!key) return undefined;
    // Each test with the double starts empty.
    if (this.double !== seat.node) this.held.clear();
    this.double = seat.node;
    // UTF-8 would give all lone surrogates one hash.
    const hash = createHash('sha256').update(key, 'utf16le').digest('base64');
    const held = this.held.get(hash);
    if (held && since(held.read, now()) < this.maxAgeMs) {
      // In an outage the database can answer at once.
      const { verdict } = await this.revokd.checkClaims(held.claims, { ...options, wait: false });
      if (verdict === 'active') return held.row;
    }
    this.held.delete(hash);

    // The time is noted before the read, so a change that the read misses has a later cutoff.
    const read = now();
    const loaded = await this.load(key);
    if (!loaded) return undefined;
    const iat = Math.floor((read.wall - this.skewMs) / 1000);
    const exp = iat + Math.ceil((this.skewMs + this.maxAgeMs) / 1000);
    this.held.set(hash, { row: loaded.row, claims: { ...textsOf(loaded.claims), iat, exp }, read });
    for (const oldest of this.held.keys()) {
      if (this.held.size <= this.maxRows) break;
      this.held.delete(oldest);
    }
    return loaded.row;
  }

  /** Makes every process read the rows with these claims again. Call it after the commit. */
  async revoke<R extends string>(claims: Names, options: WriteOptions<R> = {}): Promise<Receipt> {
    return this.revokd.write('Revoke', { ...common(options), match: { claims: textsOf(claims) } });
  }
}

/** A node takes the number 7 and the text "7" for one id. */
function textsOf(claims: unknown): Record<string, string> {
  const names = isObject(claims) ? Object.entries(claims) : [];
  if (names.length === 0) throw new TypeError('revokd: a row needs claims, or no revocation can name it');
  if (names.some(([name]) => name === 'iat' || name === 'exp')) throw new TypeError('revokd: Rows sets iat and exp');
  try {
    return Object.fromEntries(names.map(([name, id]) => [name, idOf(name, id)]));
  } catch (error) {
    throw new TypeError(`revokd: ${messageOf(error)}`, { cause: error });
  }
}
