/** Compiles TypeScript for the processes that run it without Jest. The results are cached in `.tmp/compiled`. */
import { createHash, randomUUID } from 'node:crypto';
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { root } from './run.mjs';

const require = createRequire(import.meta.url);
const CACHE = join(root, '.tmp/compiled');

/** @type {import('@swc/core').Options} */
const OPTIONS = {
  swcrc: false,
  sourceMaps: 'inline',
  jsc: {
    target: 'es2024',
    parser: { syntax: 'typescript', decorators: true },
    transform: { decoratorMetadata: true, legacyDecorator: true },
  },
  module: { type: 'es6' },
};
const COMPILER = JSON.stringify([require('@swc/core/package.json').version, OPTIONS]);

/**
 * The JavaScript of a TypeScript file.
 * @param {string} url
 * @param {string} source
 */
export function compile(url, source) {
  // The source map names the file, so the same text at another path has another result.
  const entry = join(CACHE, createHash('sha256').update(`${COMPILER}\n${url}\n${source}`).digest('hex'));
  try {
    return readFileSync(entry, 'utf8');
  } catch {
    /** @type {typeof import('@swc/core')} */
    const { transformSync } = require('@swc/core');
    const { code } = transformSync(source, { ...OPTIONS, filename: fileURLToPath(url) });
    store(entry, code);
    return code;
  }
}

/**
 * Other processes read the cache at any time, so an entry gets its name only when it is complete.
 * @param {string} entry
 * @param {string} code
 */
function store(entry, code) {
  const draft = `${entry}.${randomUUID()}`;
  try {
    mkdirSync(CACHE, { recursive: true });
    writeFileSync(draft, code);
    renameSync(draft, entry);
  } catch {
    // The folder may be read-only or belong to another user. The next process then compiles the file again.
  }
}
