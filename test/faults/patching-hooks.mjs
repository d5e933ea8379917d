/** Loader hooks that inject mutants into the library without modifying its files. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { compile } from '../../scripts/ts-hooks.mjs';

/**
 * @param {readonly import('./patching.js').Patch[]} patches
 * @returns {import('node:module').LoadHookSync}
 */
export function loadPatched(patches) {
  return (url, context, nextLoad) => {
    if (!patches.some(({ file }) => url.endsWith(`/lib/${file}`))) return nextLoad(url, context);
    const source = patched(url, readFileSync(fileURLToPath(url), 'utf8'), patches);
    return { format: 'module', source: compile(url, source), shortCircuit: true };
  };
}

/**
 * A file of the library with what is to be changed in it.
 * @param {string} path
 * @param {string} source
 * @param {readonly import('./patching.js').Patch[]} changes
 */
export function patched(path, source, changes) {
  for (const { file, find, replace } of changes) {
    if (!path.endsWith(`/lib/${file}`)) continue;
    if (source.split(find).length !== 2) {
      throw new Error(`lib/${file} does not have this exactly once, adapt the mutant: ${find}`);
    }
    source = source.replace(find, replace);
  }
  return source;
}
