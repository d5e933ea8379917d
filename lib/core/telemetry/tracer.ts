import type { NamedKey } from '../../common/key.js';
import type { HeldLease, Lease } from '../lease/lease.js';
import type { ResolvedLockOptions } from '../input/options.js';
import type { AcquireFailure } from '../acquire/acquire-failure.js';

/**
 * Hooks for tracing acquisitions and guarded work in the caller's async context. Events are unsuitable, because they
 * often fire in the context of another caller's response. No hook may throw.
 */
export interface LockTracer {
  /**
   * Calls `acquire` once and returns its result.
   *
   * @param server the result of `LockBackend.serverOf`, if equal for all keys
   */
  acquiring(
    wanted: readonly NamedKey[],
    options: ResolvedLockOptions,
    acquire: () => Promise<HeldLease | AcquireFailure>,
    server: unknown,
  ): Promise<HeldLease | AcquireFailure>;
  /** Calls `run`, the guarded work, once and returns its result. */
  holding<T>(lease: Lease, run: () => T): T;
}
