import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { test } from 'node:test';

const require = createRequire(import.meta.url);
const manifest = require('revokd/package.json');
const root = dirname(require.resolve('revokd/package.json'));

test('ESM and CommonJS export the same, and need no other package', async () => {
  assert.equal(manifest.dependencies, undefined);
  for (const path of Object.keys(manifest.exports).filter((path) => !/hono|json/.test(path))) {
    const name = 'revokd' + path.slice(1);
    const names = Object.keys(await import(name)).sort();
    assert.ok(names.length > 0);
    assert.deepEqual(Object.keys(require(name)).sort(), names);
    assert.ok(readFileSync(require.resolve(name).replace(/\.js$/, '.d.ts')).length > 0);
  }
});

test('the edge variant and its adapters import nothing from Node.js', () => {
  const files = new Set(
    ['edge.js', 'adapters/hono.js', 'adapters/authjs.js'].map((name) => join(root, 'dist/esm', name)),
  );
  for (const file of files) {
    const code = readFileSync(file, 'utf8');
    assert.doesNotMatch(code, /'node:|\bBuffer\b|setImmediate/, file);
    for (const [, name] of code.matchAll(/from '(\..+)'/g)) files.add(join(dirname(file), name));
  }
  assert.ok(files.size > 10);
});

// As peerDependencies these versions would make npm refuse to install the package beside any other.
test('testedWith names the versions of the frameworks that the checks install', () => {
  const others = /^(@fastify\/cors|@hono.*|esbuild|oauth2-mock-server|react.*|reflect-metadata|rxjs|socket.io-client)$/;
  const installed = {};
  for (const project of ['oldest', 'frameworks', 'latest', 'nextjs']) {
    const { packages } = require(`../packages/${project}/package-lock.json`);
    for (const alias of Object.keys(packages[''].dependencies).filter((name) => !others.test(name))) {
      const { name = alias, version } = packages[`node_modules/${alias}`];
      installed[name] = [...new Set(installed[name]).add(version)];
    }
  }
  assert.deepEqual(manifest.testedWith, installed);
  assert.deepEqual(manifest.peerDependencies, { hono: `>=${installed.hono[0]}` });
});
