/**
 * Decides whether CI may run a failed file again: only if each failure is a timeout or a server that did not start.
 * Such a file adds a line to INTERLOCK_RETRYABLE, which `scripts/test/main.mjs` reads.
 */
import { appendFileSync } from 'node:fs';
import { relative } from 'node:path';
import { expect } from '@jest/globals';
import { addEventHandler } from 'jest-circus';
import type { LockLostError } from '../../lib/common/errors/errors.js';
import { isTimingFailure, retryListeners } from '../../lib/testing/contract/overload-detector.js';
import { reportRetry } from './report-retry.js';
import { isServerRunning } from './servers/running-servers.js';
import { ServerStartError } from './servers/server-start-error.js';
import { polls } from './until.js';

/** The errors that allow a retry, and their consequences. */
const excused = new Set<unknown>();
/** The position of such an error in a test's list, because Jest replaces the errors of `node:assert` there. */
const excusedIndex = new Map<object, number>();
const testErrors: unknown[] = [];
/** The block or test whose setup has failed. Its remaining hooks fail for lack of a server. */
let withoutSetup: object | undefined;

/** Recognizes the timeouts of Jest, Playwright, a request or a lease's renewal, and those that a test has marked. */
function isTimeout(error: unknown): boolean {
  // Jest rejects with a string, so the message of an Error never matches. Without a server, nothing is slow enough to
  // explain its timeout: the test hangs, as after a lost wake-up.
  if (typeof error === 'string') return error.startsWith('Exceeded timeout of ') && isServerRunning();
  const { name, message = '', reason } = Object(error) as Partial<LockLostError>;
  if (name === 'LockLostError') return reason === 'silent';
  if (name === 'LockUnavailableError' || name === 'BackendError')
    return /(did not respond|no response) within|is not responding/.test(message) || isTimingFailure(error);
  if (name === 'TimeoutError') return /^\w+\.\w+: Timeout \d+ms exceeded/.test(message);
  return isTimingFailure(error);
}

function isRetryable(error: unknown): boolean {
  // A timeout in a cleanup can hide a failed assertion, or a poll for a count that stayed wrong.
  const { assertionCalls, numPassingAsserts } = expect.getState();
  const ownAssertions = 'matcherResult' in Object(error) ? 1 : 0;
  if (assertionCalls - numPassingAsserts > ownAssertions) return false;
  return error instanceof ServerStartError || (isTimeout(error) && polls.unmet === 0);
}

retryListeners.add((error) => {
  const { testPath = '', currentTestName } = expect.getState();
  reportRetry(`${relative('.', testPath)}: ${currentTestName}: ${String(error)}`);
});

addEventHandler((event, state) => {
  if (event.name === 'test_fn_failure' && isRetryable(event.error))
    excusedIndex.set(event.test, event.test.errors.length - 1);
  if (event.name === 'hook_failure' && (withoutSetup || isRetryable(event.error))) {
    excused.add(event.error);
    if (event.hook.type.startsWith('before')) withoutSetup ??= event.test ?? event.describeBlock;
  }
  if (event.name === 'test_done') {
    const errors = (event.test.errors as unknown[]).map((error) => [error].flat()[0]);
    const index = excusedIndex.get(event.test);
    if (index !== undefined) excused.add(errors[index]);
    testErrors.push(...errors);
  }
  if (event.name === 'test_done' && event.test === withoutSetup) withoutSetup = undefined;
  if (event.name === 'run_describe_finish' && event.describeBlock === withoutSetup) withoutSetup = undefined;
  if (event.name !== 'teardown') return;
  const file = process.env['INTERLOCK_RETRYABLE'];
  const errors = [...testErrors, ...(state.unhandledErrors as unknown[]).map((error) => [error].flat()[0])];
  if (file && errors.length > 0 && errors.every((error) => excused.has(error)))
    appendFileSync(file, `${expect.getState().testPath}\n`);
});
