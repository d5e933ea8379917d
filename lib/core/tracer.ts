import type { NamedKey } from '../common/key.js';
import type { HeldLease, Lease } from './lease/lease.js';
import type { Terms } from './options.js';
import type { Refusal } from './acquire/refusal.js';

/**
 * Whoever follows acquisitions and holds in the asynchronous contexts of their callers. Events cannot serve for that: they
 * come in the context of whatever caused them, often the reply to somebody else's call. None of these may throw.
 */
export interface LockTracer {
  /**
   * Calls `acquire`, once, and hands on what it comes to; itself called where the acquisition was.
   *
   * @param server what `LockBackend.serverOf` says, when it is the same for all keys
   */
  acquiring(
    wanted: readonly NamedKey[],
    terms: Terms,
    acquire: () => Promise<HeldLease | Refusal>,
    server: unknown,
  ): Promise<HeldLease | Refusal>;
  /** Calls `run`, once, and hands on what it comes to: the work under a lease. */
  holding<T>(lease: Lease, run: () => T): T;
}
