import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { entries } from './build/entries.mjs';
import { compile } from './compile.mjs';

export { compile };

const root = new URL('../', import.meta.url);

/** The public names stand for the sources, as they do in tsconfig.json and jest.config.js. */
const sources = new Map(
  Object.entries(entries).map(([name, source]) => [
    name === 'index' ? 'nestjs-interlock' : `nestjs-interlock/${name}`,
    new URL(`lib/${source}.ts`, root).href,
  ]),
);

/** @type {import('node:module').ResolveHookSync} */
export function resolve(specifier, context, nextResolve) {
  const entry = sources.get(specifier);
  if (entry) return { url: entry, shortCircuit: true };
  if (/^\.{1,2}\/.*\.js$/.test(specifier) && context.parentURL?.endsWith('.ts')) {
    const source = new URL(specifier.replace(/\.js$/, '.ts'), context.parentURL);
    if (existsSync(source)) return { url: pathToFileURL(realpathSync(source)).href, shortCircuit: true };
  }
  return nextResolve(specifier, context);
}

/** @type {import('node:module').LoadHookSync} */
export function load(url, context, nextLoad) {
  if (!url.startsWith('file:') || !url.endsWith('.ts')) return nextLoad(url, context);
  const source = compile(url, readFileSync(fileURLToPath(url), 'utf8'));
  return { format: 'module', source, shortCircuit: true };
}
