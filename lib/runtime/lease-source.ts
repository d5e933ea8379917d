import type { HeldLease, Lease } from '../core/lease/lease.js';
import type { LockOptions } from '../core/input/options.js';
import type { LockSnapshot } from '../spi/lock-backend.js';

/** The terms of a lease that are not public lock options. */
export interface LeaseTerms {
  /** The holder's name. Default: the name of this instance. */
  readonly identity?: string | undefined;
  /** A renewal interval shorter than the default third of the TTL. */
  readonly renewEveryMs?: number | undefined;
  readonly onQueued?: (() => void) | undefined;
  /** See `Claim.keyAgeMs`. */
  readonly keyAgeMs?: number | undefined;
  /** See `Claim.standby`. */
  readonly standby?: boolean | undefined;
}

/** The locks that elections, shards and tick claims are built on. */
export interface LeaseSource {
  /** Acquires a long-lived, non-reentrant lease. The caller must release it. */
  acquire(key: string, options: LockOptions, terms?: LeaseTerms): Promise<HeldLease>;
  /** Runs the body in the scope of a lease without releasing it. */
  within<T>(lease: HeldLease, body: (lease: Lease) => Promise<T> | T): Promise<T>;
  inspect(key: string): Promise<LockSnapshot | null>;
}
