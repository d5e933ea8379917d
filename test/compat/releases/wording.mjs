import { readFileSync } from 'node:fs';

/**
 * Reads `<version>.wording.json`, which maps each test file to `{ "released text": "current text" }` pairs for its
 * assertions on messages. Pairs are applied in order.
 * @param {string} version
 */
export function wordingReplacements(version) {
  /** @type {Record<string, Record<string, string>>} */
  const files = JSON.parse(readFileSync(new URL(`${version}.wording.json`, import.meta.url), 'utf8'));
  return Object.entries(files).flatMap(([file, pairs]) =>
    Object.entries(pairs).map(([before, now]) => ({ file, before, now })),
  );
}

/**
 * The releases say "replica" and "guard" where messages now say "instance" and "decorator". The preceding word tells
 * prose from identifiers; identities such as `replica-1` and replica sets keep their names.
 * @param {string} source a released test, after its other replacements
 */
export function renameTerms(source) {
  return source
    .replace(/\b(all|live|no|one|other|the|this) replica(?=s?\b(?!-| set))/gi, '$1 instance')
    .replaceAll(', which is undefined', ', which is not a method')
    .replaceAll('The guards of', 'The decorators of')
    .replaceAll('after the guard has ended', 'after the decorated call has ended');
}

const DATA_LOSS_HINT =
  'If the lock server has lost data, a running instance registers its jobs again, at the latest at their next tick.';

const REWORDED = {
  'because a consumer rejected it': 'because it was rejected',
  'in unit tests use provideLocks()': 'in unit tests use LockTestingModule or provideLocks()',
  'provideLocks() from nestjs-interlock/testing. Nothing':
    'provideLocks() from nestjs-interlock/testing, or call its passThroughByDefault() in a setup file. Nothing',
  'requestScope, name, global.': 'requestScope, trackTransactions, name, global.',
  'is lost unless it is sent again': 'is retried only if its broker or sender delivers it again',
  '(there are: _seatId, _more)': '(there are: _seatId, _more, buyer)',
  '@Cron or @Interval, or use @Locked or @LeaderOnly instead.':
    '@Cron or @Interval, or if its schedule is set at run time, use a stored job: JobService.schedule() with @JobHandler.',
  "use a name from JobService.list.'": `use a name from JobService.list. ${DATA_LOSS_HINT}'`,
  'use a name from `jobs`.\\n': `use a name from \`jobs\`. ${DATA_LOSS_HINT}\\n`,
  // The MySQL lock procedures, which some tests call or drop by name.
  _v10: '_v11',
};

/**
 * Updates the messages and names that have changed since 0.5, in a test of any release.
 * @param {string} source
 */
export function reword(source) {
  return Object.entries(REWORDED).reduce((text, [before, now]) => text.replaceAll(before, now), source);
}
