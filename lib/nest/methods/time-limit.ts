import { hasTimeLimit } from '../discovery/guard-record.js';
import { runStorage } from './run-storage.js';

/**
 * Returns a test of whether the current call of a method has an `atMost`, from one of its guards or from the job that
 * makes it. The guards are read only on demand, because few calls last long enough for the result to matter.
 */
export function timeLimitTest(instance: object, method: string | symbol): () => boolean {
  const run = runStorage.getStore();
  return () => run?.hasTimeLimit === true || hasTimeLimit(instance, method);
}
