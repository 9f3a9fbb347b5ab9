// Compiles src to dist/esm, and makes dist/cjs from it.
import { execSync } from 'node:child_process';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';

// When an application installs this directory, npm runs the build without installing the compiler.
if (!existsSync('node_modules/typescript')) {
  execSync('npm ci --prefix . --include=dev --ignore-scripts --no-audit --no-fund', { stdio: ['ignore', 2, 2] });
}
const ts = createRequire(import.meta.url)('typescript');

rmSync('dist', { recursive: true, force: true });
const config = ts.parseJsonConfigFileContent(JSON.parse(readFileSync('tsconfig.json', 'utf8')), ts.sys, '.');
const program = ts.createProgram(config.fileNames, config.options);
const problems = [...ts.getPreEmitDiagnostics(program), ...program.emit().diagnostics];
if (problems.length > 0) {
  console.error(ts.formatDiagnostics(problems, ts.createCompilerHost(config.options)));
  process.exit(1);
}

cpSync('dist/esm', 'dist/cjs', { recursive: true });
writeFileSync('dist/cjs/package.json', '{"type":"commonjs"}\n');
const compilerOptions = { target: 'ES2022', module: 'CommonJS' };
for (const name of readdirSync('dist/cjs', { recursive: true }).filter((name) => name.endsWith('.js'))) {
  const path = `dist/cjs/${name}`;
  writeFileSync(path, ts.transpileModule(readFileSync(path, 'utf8'), { compilerOptions }).outputText);
}
