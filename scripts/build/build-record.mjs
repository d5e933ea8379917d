/**
 * Tells whether `dist` is up to date. One run of CI asks for a build at the install, for the compatibility tests and for
 * each `npm pack`, with the same sources every time.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const RECORD = '.tmp/last-build';
/** npm lists the installed versions of the build tools in `.package-lock.json`. */
const INPUTS = [
  'lib',
  'scripts',
  'package.json',
  'tsconfig.base.json',
  'tsconfig.build.json',
  'node_modules/.package-lock.json',
];

/**
 * @param {string} path
 * @returns {string[]}
 */
function filesIn(path) {
  if (!existsSync(path)) return [];
  if (!statSync(path).isDirectory()) return [path];
  return readdirSync(path)
    .toSorted()
    .flatMap((name) => filesIn(join(path, name)));
}

/**
 * A hash of the names and contents of all files in the paths.
 * @param {string} root
 * @param {readonly string[]} paths
 */
function hashOf(root, paths) {
  const hash = createHash('sha256');
  for (const file of paths.flatMap((path) => filesIn(join(root, path))))
    hash.update(`${file}\0`).update(readFileSync(file)).update('\0');
  return hash.digest('hex');
}

/**
 * Runs `build`, unless its inputs and `dist` are both unchanged since the last complete build.
 * @param {string} root
 * @param {() => Promise<void>} build
 */
export async function buildIfChanged(root, build) {
  const record = join(root, RECORD);
  // Hashed before the build, so that a file which is edited meanwhile causes another one.
  const inputs = hashOf(root, INPUTS);
  const state = () => `${inputs} ${hashOf(root, ['dist'])}\n`;
  if (existsSync(record) && readFileSync(record, 'utf8') === state()) return;
  await build();
  mkdirSync(dirname(record), { recursive: true });
  writeFileSync(record, state());
}
