/** Installs and builds a fresh clone, so that `npm start` and `npm test` need no other command. Imports no package. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './run.mjs';

/** npm writes this file when an install is complete. */
const INSTALLED = join(root, 'node_modules/.package-lock.json');

/** On Node 20, npm warns about the `engines` of packages that Nest 12 pins, although they work there. */
const install = () =>
  spawnSync('npm ci --include=dev --loglevel=error', { cwd: root, stdio: 'inherit', shell: true }).status ===
  0;

// The versions in our own `engines` are those that can require an ES module.
if (!process.features.require_module)
  console.error(`This project needs Node 20.19+ or 22.12+, and may fail on ${process.version}.`);

if (!existsSync(INSTALLED)) {
  console.error('Installing the dependencies with `npm ci` …');
  // npm does not retry an interrupted download
  if (!install() && !install()) {
    console.error('The dependencies could not be installed. Fix the error above, then run `npm ci`.');
    process.exitCode = 1;
  }
}
