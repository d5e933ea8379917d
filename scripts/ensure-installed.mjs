/** Installs and builds a fresh clone, so that `npm start` and `npm test` need no other command. Imports no package. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root, script } from './run.mjs';

/** With `NODE_ENV=production`, a plain `npm ci` leaves out the development dependencies. */
const INSTALL = 'npm ci --include=dev';
/** With `ignore-scripts`, the install does not build. Otherwise this finds nothing to do. */
const BUILD = 'npm run build';

/** npm writes `.package-lock.json` when an install is complete, even one without the development dependencies. */
function isInstalled() {
  const { devDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const names = ['.package-lock.json', ...Object.keys(devDependencies)];
  return names.every((name) => existsSync(join(root, 'node_modules', name)));
}

/** @param {string} command */
const succeeds = (command) => spawnSync(command, { cwd: root, stdio: 'inherit', shell: true }).status === 0;

if (Number.parseInt(process.versions.node, 10) < 26)
  console.error(`This project needs Node 26 or later, and may fail on ${process.version}.`);

await script(async () => {
  if (isInstalled()) return;
  console.error(`Installing the dependencies with \`${INSTALL}\` …`);
  // npm does not retry an interrupted download
  if (!succeeds(INSTALL) && !succeeds(INSTALL))
    throw new Error(`The dependencies could not be installed. Fix the error above, then run \`${INSTALL}\`.`);
  if (!succeeds(BUILD))
    throw new Error(`The package could not be built. Fix the error above, then run \`${BUILD}\`.`);
});
