/** Keeps the workers of other libraries from using up their jobs during the drain before an unhandled signal. */
import { sharedSlot } from '../../common/async/async-storage.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { runStorage } from './run-storage.js';

/** Set in a job of a known worker library. */
export const workerJobStorage = sharedSlot<true>('worker-job');

/**
 * Returns a Promise that never settles, for a worker's call that the drain would refuse. No hook has stopped the worker,
 * so it would complete or fail its whole backlog with such refusals. A job that is still open when the process ends is
 * delivered again. Returns undefined for any other caller.
 */
export function stallUntilExit({ shutdown }: RuntimeContext): Promise<never> | undefined {
  const isWorker = shutdown.endsProcess && workerJobStorage.getStore() && !runStorage.getStore()?.isOpen;
  return isWorker ? Promise.withResolvers<never>().promise : undefined;
}
