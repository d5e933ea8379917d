import { jest } from '@jest/globals';

/**
 * Retries a failed test once in CI, at the end of its file, because processes that share two cores can stall for longer
 * than a TTL. The summary lists the tests that needed a retry.
 */
if (process.env['CI']) jest.retryTimes(1, { logErrorsBeforeRetry: true });
