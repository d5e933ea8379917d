import first from './6381548.mjs';
import second from './ae6d43f.mjs';
import third from './46d6ce0.mjs';
import fourth from './e4ddc57.mjs';
import fifth from './2652ebb2.mjs';
import sixth from './462b48ed.mjs';

/**
 * A released commit that the working tree must stay compatible with. Test paths are relative to its `test` folder.
 * @typedef {object} Release
 * @property {string} commit
 * @property {string} project the tsconfig that compiles its library to ES modules
 * @property {string} [generator] its script that writes source files before compilation
 * @property {Readonly<Record<string, string>>} entries its entry points, and their sources in `lib`
 * @property {readonly string[]} specs globs of its tests that run against the current library
 * @property {readonly { file: string, title: string, why: string }[]} excluded tests that rely on more than the public API
 * @property {readonly { file: string, before: string, now: string }[]} replacements edits to its tests, such as relaxed assertions on wording
 */

/** Oldest first. */
const ALL = [first, second, third, fourth, fifth, sixth];

export const NEWEST = sixth.commit;

/**
 * The releases that this run checks: all, or the oldest and the newest in a sampled run.
 * @type {readonly Release[]}
 */
export const RELEASES = process.env['INTERLOCK_SAMPLE'] ? [first, sixth] : ALL;

/**
 * The commits of the checked releases from `oldest` to `newest`.
 * @param {string} oldest
 */
export function releasesFrom(oldest, newest = NEWEST) {
  const [start, end] = [oldest, newest].map((name) => {
    const index = ALL.findIndex(({ commit }) => commit === name);
    if (index < 0) throw new Error(`${name} is not a release.`);
    return index;
  });
  return ALL.slice(start, Number(end) + 1)
    .filter((release) => RELEASES.includes(release))
    .map(({ commit }) => commit);
}
