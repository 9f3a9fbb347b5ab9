import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { rootCertificates } from 'node:tls';

const part = (name) => import(new URL(name, import.meta.resolve('revokd')));
const { parseUrl } = await part('url.js');
const { findUrl } = await part('environment.js');
const { readResponse } = await part('http.js');
const { item, Shelf } = await part('shelf.js');
const { State } = await part('state.js');

const TOKEN = 'rvk_0123456789abcdefghijklmnop';
const bare = (pem) => pem.replace(/-----.*?-----|\s/g, '');
const CA = Buffer.from(bare(rootCertificates[0]), 'base64').toString('base64url');

test('a URL has addresses, a token and authorities', () => {
  const url = parseUrl(` "HTTPS://app:${TOKEN}%2B@a.test,[::1]:1,10.0.0.1:80,a.test:7950/?ca=${CA},${CA}"\r\n`);
  assert.deepEqual(
    url.addresses.map(({ text }) => text),
    ['a.test:7950', '[::1]:1', '10.0.0.1:80'],
  );
  assert.equal(url.addresses[1].host, '::1');
  assert.equal(url.token, `${TOKEN}+`);
  assert.deepEqual(url.authorities.map(bare), [bare(rootCertificates[0]), bare(rootCertificates[0])]);
});

test('a bad URL is refused with its cause, and without its token', () => {
  for (const [url, cause] of [
    ['', /must begin/],
    ['127.0.0.1:7950', /must begin/],
    [`https://${TOKEN}`, /address 1/],
    [`https://app:${TOKEN}`, /address 1/],
    [`https://${TOKEN}@a,b:0`, /address 2/],
    [`https://${TOKEN}@a/path`, /address 1/],
    [`https://${TOKEN}%0d%0a@a`, /token before/],
    [`https://${TOKEN}@a,\nb`, /one line/],
    [`http://${TOKEN}@127.0.0.1,127.0.0.1.a.test`, /only with TLS/],
    [`http://a?ca=${CA}`, /no TLS/],
    [`https://a?ca=${CA}&insecure=1`, /only parameter/],
    [`https://a?ca=${CA.slice(0, 400)}`, /cut off/],
    [`https://${Array.from({ length: 65 }, (_, i) => `n${i}`)}`, /at most 64/],
    ['https://' + 'a'.repeat(40_000), /too large/],
  ]) {
    assert.throws(
      () => parseUrl(url),
      ({ message }) => cause.test(message) && !message.includes(TOKEN),
      url,
    );
  }
});

test('a file with a URL is read late, in any encoding, and again for its token', (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'revokd-url-'));
  t.after(() => rmSync(dir, { recursive: true }));
  let clock = 0;
  t.mock.method(performance, 'now', () => clock);
  const file = join(dir, 'revokd.url');
  const url = findUrl(undefined, file);
  assert.throws(url, /REVOKD_URL_FILE: ENOENT/);
  const text = (n) => `\ufeffhttps://${TOKEN}${n}@host${n}\r\n`;
  const contents = [text(0), Buffer.from(text(1), 'utf16le'), Buffer.from(text(2), 'utf16le').swap16()];
  contents.forEach((content, n) => {
    writeFileSync(file, content);
    clock += 5000;
    assert.deepEqual([url().token, url().addresses[0].host], [TOKEN + n, 'host0']);
  });
  writeFileSync(file, '');
  clock += 5000;
  assert.equal(url().token, TOKEN + 2);
  assert.throws(() => findUrl('http://a', file), /only one/);
  assert.throws(() => findUrl(undefined, `https://${TOKEN}@a`), /name of a file/);
  assert.throws(findUrl(undefined, `${TOKEN}@a`), (error) => !`${error} ${error.cause}`.includes(TOKEN));
});

test('a response counts only when its last byte has come', () => {
  for (const text of [
    'HTTP/1.1 200 OK\r\nCONTENT-LENGTH: 4\r\nrevokd-after: Ab\r\n\r\n"é"',
    'HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nRevokd-After:Ab\r\nContent-Length:4\r\n\r\n"é"',
    'HTTP/1.1 200\r\nTransfer-Encoding: chunked\r\nRevokd-After: Ab\r\n\r\n1;x\r\n"\r\n3\r\né"\r\n0\r\nA: b\r\n\r\n',
  ]) {
    const bytes = Buffer.from(text);
    for (let n = 0; n < bytes.length; n++) assert.equal(readResponse(bytes.subarray(0, n), true), undefined);
    assert.deepEqual(readResponse(bytes, false), { status: 200, body: '"é"', after: 'Ab', reusable: true });
    assert.equal(readResponse(Buffer.from(text + 'more'), false).reusable, false);
  }
  const unframed = Buffer.from('HTTP/1.0 200 OK\r\n\r\n{}');
  assert.equal(readResponse(unframed, false), undefined);
  assert.deepEqual(readResponse(unframed, true), { status: 200, body: '{}', after: '', reusable: false });
  for (const text of [
    '-ERR unknown command\r\n\r\n',
    'x'.repeat(40_000),
    'HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n',
    'HTTP/1.1 200 OK\r\nContent-Length: 99999999999\r\n\r\n',
    'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n-5\r\n',
  ]) {
    assert.throws(() => readResponse(Buffer.from(text), false), /the answer/);
  }
});

test('the shelf keeps its limit, and its index forgets with it', () => {
  const shelf = new Shelf(10_000);
  const first = item('first', 0);
  shelf.put(first);
  shelf.point('first.signature', first);
  assert.equal(shelf.suggest('first.signature'), first);
  for (let i = 0; i < 100; i++) {
    shelf.put(item(`token ${i}`, 0));
    assert.ok(shelf.bytes <= 10_000 && shelf.get(`token ${i}`));
  }
  assert.deepEqual([shelf.get('first'), shelf.suggest('first.signature')], [undefined, undefined]);
});

test('the index does not confuse tokens that end alike', () => {
  const state = new State(10_000);
  state.remember('head.ann', { slots: [], keepMs: 1 }, { position: 1 }, { mono: 0, wall: 0 });
  state.entries.point('head.ann.signature', state.entries.get('head.ann'));
  assert.equal(state.find('head.ann.signature').text, 'head.ann');
  for (const token of ['head.bob.signature', 'head.anna.signature', 'signature', '']) {
    assert.equal(state.find(token), undefined);
  }
});

test('checks share a call if setImmediate is faked before or after the import, or is missing', async (t) => {
  const modules = [await part('queue.js?real')];
  const real = setImmediate;
  globalThis.setImmediate = undefined;
  modules.push(await part('queue.js?missing').finally(() => (globalThis.setImmediate = real)));
  t.mock.timers.enable({ apis: ['setImmediate'] });
  modules.push(await part('queue.js?faked'));

  for (const { Queue } of modules) {
    const queue = new Queue({ ask: async (questions) => questions.map(() => questions.length) });
    assert.deepEqual(await Promise.all(['a', 'b'].map((text) => queue.ask({ text, json: text }))), [2, 2]);
  }
});

test('a shelf may have each text that it has, also after others with the same sketch have left', () => {
  const shelf = new Shelf(1 << 20);
  const texts = ['a', 'b', 'c'].map((letter) => `${'x'.repeat(400)}${letter}x`);
  for (const text of [...texts, ...texts]) shelf.put(item(text, 0));
  for (const text of texts) {
    assert.ok(shelf.mayHave(text));
    shelf.delete(text);
    shelf.delete(text);
  }
  assert.deepEqual([shelf.mayHave(texts[0]), shelf.bytes], [false, 0]);
});
