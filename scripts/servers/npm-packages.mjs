/**
 * The benchmarks, the companion tests and the documentation site have their own lockfiles, so that `npm ci` stays small.
 * Peers, such as Nest and the drivers, resolve to the copies in the repository root.
 */
import { copyFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root, run } from '../run.mjs';

const TIMEOUT_MS = 600_000;

/** @param {string} folder */
const lockfile = (folder) => join(root, folder, 'package-lock.json');
/** @param {string} folder */
const marker = (folder) => join(root, folder, 'node_modules/.installed-lock.json');

/**
 * Whether the packages of a folder are installed, and from its current lockfile.
 * @param {string} folder
 */
export function hasPackages(folder) {
  return existsSync(marker(folder)) && readFileSync(marker(folder)).equals(readFileSync(lockfile(folder)));
}

/** @param {string} folder */
export async function installPackages(folder) {
  /** @param {string} cacheFlag */
  const install = (cacheFlag) =>
    run('npm', ['ci', '--include=dev', cacheFlag], { cwd: join(root, folder), timeout: TIMEOUT_MS });
  // npm does not retry an interrupted download, and its cached list of versions may be older than the lockfile.
  await install('--prefer-offline').catch(() => install('--prefer-online'));
  copyFileSync(lockfile(folder), marker(folder));
}
