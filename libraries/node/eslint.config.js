import js from '@eslint/js';
import ts from 'typescript-eslint';

const globals = `AbortController Buffer Request Response URL URLSearchParams clearInterval clearTimeout console fetch
  performance process setImmediate setInterval setTimeout`.split(/\s+/);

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
    rules: { '@typescript-eslint/restrict-template-expressions': ['error', { allowNumber: true }] },
  },
);
