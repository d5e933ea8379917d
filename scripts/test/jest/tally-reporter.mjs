import { writeFileSync } from 'node:fs';

/** @typedef {{ title: string, message: string }} Failure */
/**
 * @typedef {object} FileTally
 * @property {string | undefined} project
 * @property {string} path
 * @property {number} passed
 * @property {number} failed
 * @property {number} skipped
 * @property {number} seconds
 * @property {Failure[]} failures
 */

/**
 * Writes the counts, duration and failures of each file to INTERLOCK_TALLY, for `run-jest.mjs`, and fails the run when a
 * test was skipped or left as a todo. A suite that could not be loaded counts as one failure.
 */
export default class TallyReporter {
  /** @type {FileTally[]} */
  #files = [];
  #picksByName;

  /** @param {{ testNamePattern?: string }} globalConfig */
  constructor(globalConfig) {
    this.#picksByName = Boolean(globalConfig.testNamePattern);
  }

  /**
   * @param {unknown} _test
   * @param {import('@jest/test-result').TestResult} result
   */
  onTestResult(_test, result) {
    const failures = result.testResults
      .filter(({ status }) => status === 'failed')
      .map(({ fullName, failureMessages }) => ({ title: fullName, message: failureMessages[0] ?? '' }));
    const { message, stack } = result.testExecError ?? {};
    if (result.testExecError) failures.push({ title: 'outside its tests', message: message || stack || '' });
    this.#files.push({
      project: result.displayName?.name,
      path: result.testFilePath,
      passed: result.numPassingTests,
      failed: result.numFailingTests + (result.testExecError ? 1 : 0),
      skipped: result.numPendingTests + result.numTodoTests,
      seconds: Math.round(result.perfStats.runtime / 100) / 10,
      failures,
    });
  }

  onRunComplete() {
    const file = process.env['INTERLOCK_TALLY'];
    if (file) writeFileSync(file, JSON.stringify(this.#files));
  }

  getLastError() {
    const hasSkipped = !this.#picksByName && this.#files.some(({ skipped }) => skipped > 0);
    return hasSkipped ? new Error('Some tests were skipped.') : undefined;
  }
}
