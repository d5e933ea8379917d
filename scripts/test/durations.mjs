/**
 * The duration of each test file, in seconds. Every run of a tier or a change records its files in `.tmp/durations.json`.
 * A fresh clone starts from `durations.json` in this folder, which is a copy of that record.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { root } from '../run.mjs';

const COMMITTED = join(root, 'scripts/test/durations.json');
const RECORDED = join(root, '.tmp/durations.json');

/** @returns {Record<string, number>} */
export function readCommittedDurations() {
  return JSON.parse(readFileSync(COMMITTED, 'utf8'));
}

/** @returns {Record<string, number>} */
export function readDurations() {
  return existsSync(RECORDED) ? JSON.parse(readFileSync(RECORDED, 'utf8')) : readCommittedDurations();
}

/** @param {readonly { path: string, seconds: number }[]} files */
export function recordDurations(files) {
  const measured = files.map(({ path, seconds }) => [relative(root, path), seconds]);
  const entries = Object.entries({ ...readDurations(), ...Object.fromEntries(measured) })
    .filter(([file]) => existsSync(join(root, file)))
    .toSorted(([one], [other]) => (one < other ? -1 : 1));
  mkdirSync(dirname(RECORDED), { recursive: true });
  writeFileSync(RECORDED, `${JSON.stringify(Object.fromEntries(entries), undefined, 2)}\n`);
}

/**
 * Orders tests so that no worker idles at the end of a run. A file without a record may be long, so it starts first.
 * @template {{ file: string }} Test
 * @param {readonly Test[]} tests
 * @param {Readonly<Record<string, number>>} durations
 */
export function longestFirst(tests, durations) {
  /** @param {Test} test */
  const secondsOf = ({ file }) => durations[file] ?? Number.MAX_SAFE_INTEGER;
  return tests.toSorted((one, other) => secondsOf(other) - secondsOf(one));
}
