/**
 * Tells the job run around the caller how it can have learned of a request to stop. A run that returns after that may
 * have left work undone.
 */
import { jobRunStorage } from './scope-storage.js';

/** Implemented by a job run, except in older releases. */
export interface StopListener {
  onStopSignalRead(signal: AbortSignal): void;
  onStopSeen(): void;
}

/** Call when user code reads a signal that follows this one, which a shutdown aborts. */
export function noteStopSignalRead(signal: AbortSignal): void {
  currentListener()?.onStopSignalRead?.(signal);
}

/** Call when a result tells user code that its leadership, shards or lease have been taken away. */
export function noteStopSeen(): void {
  currentListener()?.onStopSeen?.();
}

function currentListener(): Partial<StopListener> | undefined {
  return jobRunStorage.getStore();
}
