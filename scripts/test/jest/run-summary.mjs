/** The end of a test run's output. It is compact, because CI keeps only about the last 50 lines. */
import { relative } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { root } from '../../run.mjs';

/** The lines that all failure messages share. */
const MAX_LINES = 36;
const MAX_LINES_PER_FAILURE = 12;
const MAX_FAILURES_PER_FILE = 3;
const MAX_LINE_LENGTH = 400;
const SLOWEST_FILES = 10;
/** Blank lines, stack frames and the header of a diff. */
const NOISE = /^$|^at .*(:\d+\)?|\))$|^[-+] (Expected|Received) +[-+] \d+$/;

/** @typedef {import('./tally-reporter.mjs').FileTally & { isRetryable: boolean }} FileTally */
/** @typedef {{ files: FileTally[], retried: string[] }} RunResult */

/** @param {string} message */
function linesOf(message) {
  const lines = stripVTControlCharacters(message)
    .split('\n')
    .map((line) => line.trim().replace(/ +/g, ' '))
    .filter((line) => !NOISE.test(line));
  // In a long diff, the unchanged lines would displace the changed ones.
  const changes = lines.slice(1).filter((line) => /^[-+] /.test(line));
  return changes.length > 0 && lines.length > MAX_LINES_PER_FAILURE ? [lines[0], ...changes] : lines;
}

/**
 * Returns the innermost TypeScript frames of a stack trace.
 * @param {string} message
 */
function locationOf(message) {
  const frames = [...message.matchAll(/^\s*at .*\/([\w.-]+\.ts:\d+)/gm)].map(([, frame = '']) => frame);
  return [...new Set(frames)].slice(0, 3).join(' < ');
}

/** @param {string} line */
function print(line) {
  console.log(line.slice(0, MAX_LINE_LENGTH));
}

/** @param {FileTally} file */
export function describeFirstFailure({ path, failures: [first] }) {
  return `${relative(root, path)}: ${first?.title}: ${linesOf(first?.message ?? '').join(' ')}`;
}

/** @param {readonly FileTally[]} files */
function printSlowest(files) {
  print('slowest files:');
  const slowest = files.toSorted((one, other) => other.seconds - one.seconds).slice(0, SLOWEST_FILES);
  for (const { project, path, seconds } of slowest)
    print(`${seconds.toFixed(0).padStart(5)} s  ${relative(root, path)} (${project})`);
}

/**
 * Names the slowest files, the retried and the failed tests, and ends with the line that `.ci/run` adds up.
 * @param {readonly RunResult[]} results
 */
export function printSummary(results) {
  const files = results.flatMap((result) => result.files);
  if (files.length > 1) printSlowest(files);
  for (const text of results.flatMap(({ retried }) => retried)) print(`passed only on retry: ${text}`);
  const failed = files
    .filter((file) => file.failed > 0)
    .map((file) => {
      // A failed hook gives each of its tests the same message.
      const distinct = file.failures.filter(
        ({ message }, nth) => file.failures.findIndex((other) => other.message === message) === nth,
      );
      return { ...file, failures: distinct.slice(0, MAX_FAILURES_PER_FILE) };
    });
  const share = Math.floor(MAX_LINES / failed.flatMap(({ failures }) => failures).length) - 2;
  for (const { project, path, failed: count, failures, isRetryable } of failed) {
    print(`failed: ${relative(root, path)} (${count} in ${project}${isRetryable ? ', only timeouts' : ''})`);
    for (const { title, message } of failures) {
      print(`  ● ${title} (${locationOf(message)})`);
      const lines = linesOf(message);
      const last = Math.min(Math.max(share, 1), MAX_LINES_PER_FAILURE) - 1;
      for (const line of [...lines.slice(0, last), lines.slice(last).join(' ')])
        if (line) print(`    ${line}`);
    }
  }
  /** @param {'passed' | 'failed' | 'skipped'} name */
  const total = (name) => `${files.reduce((sum, file) => sum + file[name], 0)} ${name}`;
  console.log(`${total('passed')}, ${total('failed')}, ${total('skipped')}`);
}
