/** Finds the changed paths, and selects their tests. */
import { dirname } from 'node:path';
import picomatch from 'picomatch';
import { root, run } from '../run.mjs';
import { TABLE } from './change-table.mjs';
import { matcher, modulesOf } from './plan.mjs';

/**
 * @typedef {object} Choice
 * @property {string} reason
 * @property {readonly string[]} files
 * @property {readonly string[]} scripts
 */

/**
 * Includes uncommitted and untracked files. If the revision is a branch that has moved on, its own changes do not count.
 * @param {string} revision
 * @param {string} [cwd]
 */
export async function changedPaths(revision, cwd = root) {
  const lists = await Promise.all([
    run('git', ['diff', '--name-only', '--no-renames', '-z', '--merge-base', revision, '--'], { cwd }),
    run('git', ['ls-files', '--others', '--exclude-standard', '-z'], { cwd }),
  ]);
  return lists.flatMap((list) => list.split('\0')).filter(Boolean);
}

/** @param {string} path */
export function rowsOf(path) {
  return TABLE.filter(({ paths }) => picomatch.isMatch(path, paths, { dot: true }));
}

/**
 * A module that no test imports is started as a process, by a test in or below its folder.
 * @param {string} path
 * @param {readonly string[]} files
 */
function usersOf(path, files) {
  const importers = files.filter((file) => modulesOf(file).has(path));
  return importers.length > 0 ? importers : files.filter((file) => file.startsWith(`${dirname(path)}/`));
}

/**
 * @param {string} path
 * @param {readonly string[]} files the test files that CI runs
 * @returns {Choice[]}
 */
export function choicesFor(path, files) {
  if (path.endsWith('.spec.ts') && !path.startsWith('test/compat/') && !path.startsWith('sample/'))
    return [{ reason: 'a test file selects itself', files: [path], scripts: [] }];
  const rows = rowsOf(path);
  if (rows.length > 0)
    return rows.map(({ paths, tests, scripts = [] }) => {
      const isListed = matcher(...tests);
      return { reason: `the row ${paths}`, files: files.filter((file) => isListed(file)), scripts };
    });
  const users = path.startsWith('test/') ? usersOf(path, files) : [];
  if (users.length > 0) return [{ reason: `the users of ${path}`, files: users, scripts: [] }];
  const scripts = TABLE.flatMap((row) => row.scripts ?? []);
  return [{ reason: 'a path without a row selects everything', files, scripts }];
}

/**
 * Prints each choice with the paths that caused it, and returns the union of the choices.
 * @param {readonly string[]} paths
 * @param {readonly string[]} files the test files that CI runs
 */
export function selectTests(paths, files) {
  const choices = paths.flatMap((path) => choicesFor(path, files).map((choice) => ({ path, ...choice })));
  for (const reason of new Set(choices.map((choice) => choice.reason))) {
    const group = choices.filter((choice) => choice.reason === reason);
    const { files: chosen, scripts } = unionOf(group);
    console.log(`\nChanged: ${group.map(({ path }) => path).join(', ')}\nReason: ${reason}`);
    for (const line of [...countByFolder([...chosen]), ...[...scripts].map((name) => `npm run ${name}`)])
      console.log(`  ${line}`);
  }
  return unionOf(choices);
}

/** @param {readonly Choice[]} choices */
function unionOf(choices) {
  return {
    files: new Set(choices.flatMap(({ files }) => files)),
    scripts: new Set(choices.flatMap(({ scripts }) => scripts)),
  };
}

/** @param {readonly string[]} files */
function countByFolder(files) {
  const folders = files.map((file) => (file.startsWith('lib/') ? 'lib' : dirname(file)));
  return [...new Set(folders)].toSorted().map((folder) => {
    const inFolder = files.filter((_, nth) => folders[nth] === folder);
    return inFolder.length === 1 ? inFolder[0] : `${folder}: ${inFolder.length} files`;
  });
}
