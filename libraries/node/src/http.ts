import { MAX_ANSWER, type Reply } from './transport.js';

const MAX_HEAD = 32 << 10;

type Response = Omit<Reply, 'hangUp'> & { readonly reusable: boolean };

/** Reads a response of HTTP/1.1. It returns undefined if more must come, and throws if the bytes are none. */
export function readResponse(bytes: Buffer, ended: boolean): Response | undefined {
  if (bytes.length > MAX_ANSWER) throw new Error('the answer is too large');
  const headEnd = bytes.indexOf('\r\n\r\n', 0, 'latin1');
  if (headEnd < 0 && bytes.length <= MAX_HEAD) return undefined;
  const head = headEnd < 0 ? '' : bytes.toString('latin1', 0, headEnd + 2);
  if (!/^HTTP\/1\.[01] \d{3}\b/.test(head)) throw new Error('the answer is not HTTP; is this a revokd node?');
  const status = Number(head.slice(9, 12));
  const start = headEnd + 4;
  if (status < 200) return readResponse(bytes.subarray(start), ended);

  const lower = head.toLowerCase();
  const header = (name: string): string | undefined => {
    const at = lower.indexOf(name);
    return at < 0 ? undefined : head.slice(at + name.length, head.indexOf('\r', at + 1)).trim();
  };
  const length = header('\r\ncontent-length:');
  let body: string;
  let end: number;
  if (header('\r\ntransfer-encoding:') !== undefined) {
    const chunked = readChunks(bytes, start);
    if (!chunked) return undefined;
    [body, end] = chunked;
  } else if (length !== undefined) {
    if (!/^\d+$/.test(length) || Number(length) > MAX_ANSWER) throw new Error('the answer has a bad length');
    end = start + Number(length);
    if (end > bytes.length) return undefined;
    body = bytes.toString('utf8', start, end);
  } else {
    if (!ended) return undefined;
    [body, end] = [bytes.toString('utf8', start), -1];
  }
  const reusable = end === bytes.length && head[7] === '1' && !/close/i.test(header('\r\nconnection:') ?? '');
  const time = header('\r\nrevokd-time:');
  return { status, body, after: header('\r\nrevokd-after:') ?? '', reusable, ...(time && { time }) };
}

/** Returns the body and where the response ends. */
function readChunks(bytes: Buffer, start: number): [string, number] | undefined {
  const chunks: Buffer[] = [];
  for (let at = start; ;) {
    const lineEnd = bytes.indexOf('\r\n', at, 'latin1');
    if (lineEnd < 0) return undefined;
    const digits = /^([\da-f]{1,8})[ \t]*(;|$)/i.exec(bytes.toString('latin1', at, lineEnd))?.[1];
    if (digits === undefined) throw new Error('the answer has a bad chunk');
    const size = parseInt(digits, 16);
    if (size === 0) {
      const end = bytes.indexOf('\r\n\r\n', lineEnd, 'latin1'); // behind the trailers
      return end < 0 ? undefined : [Buffer.concat(chunks).toString(), end + 4];
    }
    chunks.push(bytes.subarray(lineEnd + 2, lineEnd + 2 + size));
    at = lineEnd + 2 + size + 2;
  }
}
