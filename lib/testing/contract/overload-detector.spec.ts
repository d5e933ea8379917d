import { describe, expect, it } from '@jest/globals';
import {
  retryListeners,
  retryOnOverload,
  timingFailure,
  type OverloadDetector,
} from './overload-detector.js';

// The retries of this file are intended, and do not belong in the summary of the run.
retryListeners.clear();

/** An attempt that blocks the event loop and fails the given number of times. */
function failing(
  times: number,
  mark = timingFailure<Error>,
): { tries: number; attempt: (overload: OverloadDetector) => Promise<void> } {
  const run = {
    tries: 0,
    attempt: async (): Promise<void> => {
      const endMs = performance.now() + 150;
      while (performance.now() < endMs);
      if (++run.tries <= times) throw mark(new Error(`failure ${run.tries}`));
    },
  };
  return run;
}

describe('retryOnOverload', () => {
  it('retries until the attempt succeeds', async () => {
    const run = failing(2);
    await retryOnOverload(run.attempt);
    expect(run.tries).toBe(3);
  });

  it('gives up after four attempts', async () => {
    await expect(retryOnOverload(failing(Infinity).attempt)).rejects.toThrow('failure 4');
  });

  it('retries only timing failures', async () => {
    await expect(retryOnOverload(failing(1, (error) => error).attempt)).rejects.toThrow('failure 1');
  });

  it('does not retry a failure that overload cannot explain', async () => {
    const run = failing(1);
    const attempt = (overload: OverloadDetector): Promise<void> => {
      overload.forbidsRetry = true;
      return run.attempt(overload);
    };
    await expect(retryOnOverload(attempt)).rejects.toThrow('failure 1');
    expect(run.tries).toBe(1);
  });
});
