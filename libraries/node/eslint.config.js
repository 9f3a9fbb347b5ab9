import { readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import js from '@eslint/js';
import compiler from 'typescript';
import ts from 'typescript-eslint';

const globals = `AbortController Buffer Request Response URL URLSearchParams clearInterval clearTimeout console fetch
  performance process setImmediate setInterval setTimeout`.split(/\s+/);

/** Returns the source files that a file imports or exports from, even if only for types or with import(). */
function importsOf(file) {
  const names = compiler.preProcessFile(readFileSync(file, 'utf8')).importedFiles.map(({ fileName }) => fileName);
  return names.filter((name) => name.startsWith('.')).map((name) => join(dirname(file), name.replace(/\.js$/, '.ts')));
}

/** Reports a file whose imports lead back to it. */
const noImportCycle = {
  create: (context) => ({
    Program(node) {
      // A breadth-first search: the loop also visits the entries that it adds.
      const chains = new Map([[context.filename, relative('.', context.filename)]]);
      for (const [file, chain] of chains) {
        for (const next of importsOf(file)) {
          const longer = `${chain} -> ${relative('.', next)}`;
          if (next === context.filename) context.report({ node, message: `import cycle: ${longer}` });
          if (!chains.has(next)) chains.set(next, longer);
        }
      }
    },
  }),
};

export default ts.config(
  { ignores: ['**/dist', '**/node_modules'] },
  js.configs.recommended,
  {
    languageOptions: { globals: Object.fromEntries(globals.map((name) => [name, 'readonly'])) },
    rules: { 'max-len': ['error', 120], eqeqeq: 'error' },
  },
  { files: ['test/*.ts'], extends: [ts.configs.strict] },
  { files: ['**/*.cjs', 'backends/*.js', 'stores/*.js'], languageOptions: { sourceType: 'commonjs' } },
  {
    files: ['src/**/*.ts'],
    extends: [ts.configs.strictTypeChecked],
    languageOptions: { parserOptions: { project: './tsconfig.json' } },
    plugins: { local: { rules: { 'no-import-cycle': noImportCycle } } },
    rules: {
      '@typescript-eslint/restrict-template-expressions': ['error', { allowNumber: true }],
      'local/no-import-cycle': 'error',
    },
  },
);
