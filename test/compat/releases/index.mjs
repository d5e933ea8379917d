import v01a from './0.1a.mjs';
import v01b from './0.1b.mjs';
import v01c from './0.1c.mjs';
import v02 from './0.2.mjs';
import v03 from './0.3.mjs';
import v04 from './0.4.mjs';
import v05 from './0.5.mjs';
import v06 from './0.6.mjs';
import v07 from './0.7.mjs';
import v08 from './0.8.mjs';
import v09 from './0.9.mjs';
import v010 from './0.10.mjs';
import v011 from './0.11.mjs';
import v012 from './0.12.mjs';

/**
 * A released commit that the working tree must stay compatible with. Test paths are relative to its `test` folder.
 * @typedef {object} Release
 * @property {string} version
 * @property {string} commit
 * @property {string} project the tsconfig that compiles its library to ES modules
 * @property {string} [generator] its script that writes source files before compilation
 * @property {Readonly<Record<string, string>>} entries its entry points, and their sources in `lib`
 * @property {readonly { file: string, title: string, why: string }[]} excluded tests that rely on more than the public API
 * @property {readonly { file: string, before: string, now: string }[]} replacements edits to its tests, such as relaxed assertions on wording
 * @property {readonly string[]} [exhaustive] specs that are too slow for a sampled run, although their names do not say so
 * @property {readonly Change[]} [changes] the reasons why some of its edited tests fail
 */

/**
 * Tests that fail on purpose. They are left out of the release that lists them, and of the earlier ones.
 * @typedef {object} Change
 * @property {string} file a glob of spec files
 * @property {readonly string[]} [titles] parts of the names that Jest prints; omitted only for a file that cannot load
 * @property {string} [note] the words of the release's upgrade notes that describe the new behaviour
 * @property {string} [internal] instead of a note: the detail that the tests rely on, which the compatibility policy does not promise
 */

/** Oldest first. */
const ALL = [v01a, v01b, v01c, v02, v03, v04, v05, v06, v07, v08, v09, v010, v011, v012];

export const NEWEST = v012;

/**
 * The releases that this run checks: all, or the oldest and the newest in a sampled run.
 * @type {readonly Release[]}
 */
export const RELEASES = process.env['INTERLOCK_SAMPLE'] ? [v01a, NEWEST] : ALL;

/** The release after this one. The newest has none. @param {Release} release */
export const successorOf = (release) => ALL[ALL.indexOf(release) + 1];

/**
 * The versions of the checked releases from `oldest` to `newest`.
 * @param {string} oldest
 */
export function releasesFrom(oldest, newest = NEWEST.version) {
  const [start, end] = [oldest, newest].map((name) => {
    const index = ALL.findIndex(({ version }) => version === name);
    if (index < 0) throw new Error(`${name} is not a release.`);
    return index;
  });
  return ALL.slice(start, Number(end) + 1)
    .filter((release) => RELEASES.includes(release))
    .map(({ version }) => version);
}
