// Checks that every entry point has the same exports however it is loaded. Run by ../smoke.ts in an installed project.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { pathToFileURL } from 'node:url';

const require = createRequire(import.meta.url);
const INTEROP = ['default', '__esModule', 'module.exports'];

/** @param {Record<string, unknown>} module */
const namesOf = (module) =>
  Object.keys(module)
    .filter((name) => !INTEROP.includes(name) && module[name] !== undefined)
    .sort();

for (const path of Object.keys(require('nestjs-interlock/package.json').exports)) {
  if (path === './package.json') continue;
  const entry = `nestjs-interlock${path.slice(1)}`;
  const names = namesOf(await import(entry));
  assert(names.length > 0, `${entry} exports nothing`);
  assert.deepEqual(namesOf(require(entry)), names);
  assert.deepEqual(namesOf(await import(pathToFileURL(require.resolve(entry)).href)), names);
}
