/** Splits a tier into parts that take about the same time, so that several machines can share it. */
import { needsBothCores } from './plan.mjs';

/** The estimate for a file without a recorded duration, which is about the average. */
const DEFAULT_SECONDS = 10;

/**
 * Assigns the tests, longest first, to the part that has the least work so far, and returns one of the parts.
 * @template {{ project: string, file: string }} Test
 * @param {readonly Test[]} tests in any order
 * @param {string} part such as `2/3`
 * @param {Readonly<Record<string, number>>} durations
 * @param {number} workers how many files run concurrently
 */
export function partOf(tests, part, durations, workers) {
  const [, nth = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(part)?.map(Number) ?? [];
  if (nth < 1 || nth > count) throw new Error(`Invalid part "${part}". Write 2/3 for the second of three.`);

  /** A file that runs alone occupies every worker. @param {Test} test */
  const costOf = ({ file }) => (durations[file] ?? DEFAULT_SECONDS) * (needsBothCores(file) ? workers : 1);
  /** @param {Test} test */
  const nameOf = ({ project, file }) => `${project} ${file}`;
  // Each machine computes the parts for itself, so the order in which Jest lists the files must not decide a tie.
  const sorted = tests.toSorted(
    (one, other) => costOf(other) - costOf(one) || (nameOf(one) < nameOf(other) ? -1 : 1),
  );

  const parts = Array.from({ length: count }, () => ({ cost: 0, tests: /** @type {Test[]} */ ([]) }));
  for (const test of sorted) {
    const lightest = parts.reduce((best, one) => (one.cost < best.cost ? one : best));
    lightest.cost += costOf(test);
    lightest.tests.push(test);
  }
  return parts[nth - 1]?.tests ?? [];
}
