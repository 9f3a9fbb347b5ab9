// Which options are refused. No test here opens a connection.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Revokd, Rows } from 'revokd';
import * as forAuth from 'revokd/authjs';
import { Revokd as Edge } from 'revokd/edge';
import * as forExpress from 'revokd/express';
import * as forFastify from 'revokd/fastify';
import * as forMcp from 'revokd/mcp';
import * as forPassport from 'revokd/passport';
import { fakeRevokd } from 'revokd/testing';

const url = 'http://127.0.0.1:1';
const revokd = new Edge({ url });

for (const [name, option, take] of [
  ['the client', 'graceMs', (options) => new Revokd({ url, ...options })],
  ['the edge variant', 'graceMs', (options) => new Edge({ url, ...options })],
  ['the double', 'userclaim', (options) => fakeRevokd(() => {}, options).restore()],
  ['Rows', 'maxAge', (options) => new Rows(revokd, () => null, options)],
  ["Fastify's hook", 'decoratorName', (options) => forFastify.protect(revokd, options)],
  ["MCP's middleware", 'requiredScopes', (options) => forMcp.protect(revokd, options)],
  ["Passport's strategy", 'verifyOnce', (options) => forPassport.protect(revokd, Object, options)],
]) {
  test(`${name} refuses an unknown option by its name, unless it is undefined`, () => {
    const message = new RegExp(`there is no option ${option},`);
    assert.throws(() => take({ [option]: 0 }), { name: 'TypeError', message });
    take({ [option]: undefined });
  });
}

test("an adapter that takes a framework's options passes on those that it does not know", () => {
  let got;
  forExpress.protect(revokd, (params) => ((got = params), () => {}), { later: 1, throwUnknown: true });
  assert.deepEqual([got.later, got.throwUnknown], [1, undefined]);
  assert.equal(forAuth.protect(revokd, { later: 1 }).later, 1);
});
