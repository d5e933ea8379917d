import type { Lease } from '../core/lease/lease.interface.js';
import type { HeldLease } from '../core/lease/lease.js';
import type { LockOptions } from '../core/input/options.js';
import type { LockSnapshot } from '../spi/lock-backend.js';
import type { LastingLease, LockCall } from '../core/input/lock-call.js';

/** The settings of a lease that are not public lock options. */
export type LeaseSettings = LastingLease & Pick<LockCall, 'onQueued'>;

/** The locks that elections, shards and tick claims are built on. */
export interface LeaseSource {
  /** Acquires a long-lived, non-reentrant lease. The caller must release it. */
  acquire(key: string, options: LockOptions, settings?: LeaseSettings): Promise<HeldLease>;
  /** Runs the body in the scope of a lease without releasing it. */
  within<T>(lease: HeldLease, body: (lease: Lease) => Promise<T> | T): Promise<T>;
  inspect(key: string): Promise<LockSnapshot | null>;
}
