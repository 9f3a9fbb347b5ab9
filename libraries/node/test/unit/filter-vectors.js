// The filter reads what a node writes. libraries/conformance/README.md has the format of the vectors.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

const part = (name) => import(new URL(name, import.meta.resolve('revokd')));
const { Filter } = await part('filter.js');
const { Loader } = await part('filter/loader.js');
const { specimenOf } = await part('filter/specimen.js');
const { Stencil } = await part('filter/stencil.js');
const { State } = await part('state.js');

const vectors = JSON.parse(readFileSync(join(process.env.REVOKD_GUIDE, '../../../libraries/conformance/filter.json')));
for (const name of ['probes', 'pages', 'floors', 'filter', 'stencils']) assert.ok(vectors[name].length > 0, name);

/** The floor of a record that is no cutoff. */
const ALWAYS = 2 ** 32 - 1;

const after = (seconds) => ({ mono: 1000 * seconds, wall: 1000 * seconds });
const subjectOf = ({ signed, payload, key_id: keyId }) =>
  signed ? { text: signed } : { text: JSON.stringify([payload, keyId]), claims: { payload, keyId } };

function load(pages) {
  const loader = new Loader();
  for (const page of pages) {
    assert.equal(loader.table, undefined);
    loader.take({ page }, after(0));
  }
  return loader.table;
}

function bloomOf(size, bits) {
  const data = Buffer.alloc(size);
  for (const bit of bits) data[bit >> 3] |= 1 << (bit & 7);
  return load([{ id: 1, position: 0, size, bloom: size, reload_ms: 1, offset: 0, data: data.toString('base64') }]);
}

test('vectors: a tag is in the Bloom filter with all its bits and no fewer', () => {
  for (const { tag, bloom, bits } of vectors.probes) {
    assert.ok(!bloomOf(bloom, bits).passes(tag | 0, 0), `tag ${tag} in ${bloom} bytes`);
    for (const bit of bits) {
      const others = bits.filter((other) => other !== bit);
      assert.ok(bloomOf(bloom, others).passes(tag | 0, 0), `tag ${tag} in ${bloom} bytes without bit ${bit}`);
    }
  }
});

test('vectors: the pages give each tag its floor', () => {
  const table = load(vectors.pages);
  for (const { tag, floor } of vectors.floors) {
    assert.ok(floor === ALWAYS || table.passes(tag | 0, floor), `tag ${tag} at its floor`);
    assert.ok(floor === 0 || !table.passes(tag | 0, floor - 1), `tag ${tag} below its floor`);
  }
});

for (const layout of vectors.stencils) {
  const example = subjectOf(layout.example);

  test(`vectors: a stencil reads the times and the tags of the tokens that fit: ${layout.name}`, () => {
    const stencil = new Stencil(layout.stencil, specimenOf(example), 0, after(0));
    for (const { name, token, reading } of layout.tokens) {
      const fit = stencil.fit(specimenOf(subjectOf(token)));
      const got = fit && { issued: fit.issued, end: fit.end, tags: fit.tags.map((tag) => tag >>> 0) };
      assert.deepEqual(got, reading, name);
    }
  });

  test(`vectors: a token is cleared only if it fits and passes: ${layout.name}`, () => {
    const [filter, state] = [new Filter({ filter: true, memory: 1 << 20, log() {} }), new State(1 << 20)];
    const take = (body, question) => filter.take(state, { position: 0, body }, after(0), { stencil: 0 }, question);
    for (const said of vectors.filter) take({ filter: said });
    take({ filter: {}, answers: [{ stencil: layout.stencil }] }, example);

    const terms = { graceMs: 0, outage: false, first: true };
    for (const { name, token, age, outcome } of layout.tokens) {
      const subject = subjectOf(token);
      // The last check uses the hashes of the one before.
      for (let i = 0; i < 3; i++) {
        const entry = state.entries.get(subject.text);
        assert.equal(filter.clears(state, subject, entry, after(age), terms), outcome === 'cleared', name);
      }
      const inOutage = filter.clears(state, subject, undefined, after(age), { ...terms, outage: true });
      assert.equal(inOutage, outcome === 'cleared' || outcome === 'ahead', `${name} in an outage`);
    }
  });
}
