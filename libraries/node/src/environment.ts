import { readFileSync, statSync } from 'node:fs';
import { homedir, hostname } from 'node:os';
import { randomHex } from './lease.js';
import { DEFAULT_URL, MAX_URL, type NodeUrl, parseUrl, unquote } from './url.js';
import { messageOf } from './verdict.js';

const REREAD_MS = 5000;

/** Returns a function that has the URL. It reads a file at the first call, and takes a new token from it later. */
export function findUrl(url: string | undefined, urlFile: string | undefined): () => NodeUrl {
  const given = url !== undefined || urlFile !== undefined;
  const text = unquote(given ? url : process.env.REVOKD_URL);
  const path = unquote(given ? urlFile : process.env.REVOKD_URL_FILE);
  if (text && path) throw new TypeError('REVOKD_URL, REVOKD_URL_FILE: set only one of them');
  if (path.includes('://')) {
    throw new TypeError('REVOKD_URL_FILE: want the name of a file; the URL itself belongs in REVOKD_URL');
  }
  if (!given && !text && !path) {
    // An application may load its .env after it has imported the client.
    let late: (() => NodeUrl) | undefined;
    const set = (): boolean => Boolean(unquote(process.env.REVOKD_URL) || unquote(process.env.REVOKD_URL_FILE));
    return () => (late ??= set() ? findUrl(undefined, undefined) : assumeUrl())();
  }
  if (!path) {
    const parsed = parseUrl(text);
    return () => parsed;
  }
  let known: NodeUrl | undefined;
  let read = 0;
  return () => {
    if (known && performance.now() - read < REREAD_MS) return known;
    read = performance.now();
    try {
      const next = parseUrl(readText(path.replace(/^~(?=[/\\])/, homedir())));
      // The token of another kind of URL must not go to the old addresses without TLS.
      known = known && !known.tls && next.tls ? known : { ...(known ?? next), token: next.token };
    } catch (error) {
      // A file that is being replaced leaves the old token in force.
      if (!known) throw unreadable(error);
    }
    return known;
  };
}

/** Returns a name for a client of this process. A node keeps its record of late polls under it. */
export function newName(): string {
  const host = (ifAllowed(hostname) ?? 'unknown').slice(0, 48).replace(/[^\w.-]/g, '_');
  return `${host}-${process.pid}-${randomHex(2)}`;
}

/** Reports whether the host freezes this process between requests, so that writes would wait out each lease. */
export function isFrozen(): boolean {
  return ifAllowed(() => process.env.AWS_LAMBDA_FUNCTION_NAME) !== undefined;
}

/** Deno throws without a permission. */
function ifAllowed<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** An error of the file system has the name of the file, which may be a token. Only its code is kept. */
function unreadable(error: unknown): Error {
  const { code } = error as { code?: string };
  const cause = code ? Object.assign(new Error(`${code}: cannot read the file`), { code }) : error;
  return new Error(`REVOKD_URL_FILE: ${messageOf(cause)}`, { cause });
}

function assumeUrl(): () => NodeUrl {
  const parsed = parseUrl(DEFAULT_URL);
  const url = { ...parsed, addresses: parsed.addresses.map((address) => ({ ...address, assumed: true })) };
  return () => url;
}

/** PowerShell writes UTF-16. */
function readText(path: string): string {
  const file = statSync(path);
  if (!file.isFile() || file.size > 2 * MAX_URL) throw new Error('want a file of at most 32 KiB');
  const bytes = readFileSync(path);
  if (bytes[0] === 0xfe && bytes[1] === 0xff) bytes.swap16();
  return bytes.toString(bytes[0] === 0xff && bytes[1] === 0xfe ? 'utf16le' : 'utf8');
}
