import { timingFailure } from '../../lib/testing/contract/overload-detector.js';

const violations = new Set<unknown>();

/** Runs assertions inside {@link beforeExpiry} that no expiry can break, so that their failure is never retried. */
export function checkSafety(assertions: () => void): void {
  try {
    assertions();
  } catch (error) {
    violations.add(error);
    throw error;
  }
}

/**
 * Runs steps that start a lease, delay or visibility timeout of `ms` and assert that it still lasts. If they fail after
 * taking that long, it may rightly have ended, so the failure is marked as a timeout. An earlier failure is not.
 */
export async function beforeExpiry<T>(ms: number, steps: () => Promise<T>): Promise<T> {
  const endMs = performance.now() + ms;
  try {
    return await steps();
  } catch (error) {
    throw performance.now() >= endMs && !violations.has(error) ? timingFailure(error) : error;
  }
}
