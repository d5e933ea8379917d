/**
 * Remembers the errors with which work has stopped at the signal of its lease. The code that catches such an error, such
 * as the caller of a consumer, is outside the guard and does not know the lease.
 */
import type { HeldLease } from './lease.js';

const aborts = new WeakSet<object>();

/** Call with what the work of a lease has thrown. */
export function noteIfAbort(lease: HeldLease, thrown: unknown): void {
  if (lease.isAbort(thrown)) aborts.add(Object(thrown) as object);
}

export function isLeaseAbort(thrown: unknown): boolean {
  return aborts.has(Object(thrown) as object);
}
