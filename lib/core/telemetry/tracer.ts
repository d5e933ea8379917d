import type { NamedKey } from '../../common/input/key.js';
import type { Lease } from '../lease/lease.interface.js';
import type { ResolvedLockOptions } from '../input/options.js';
import type { AcquireResult } from '../acquire/acquire-failure.js';

export interface TracedAcquisition extends Pick<ResolvedLockOptions, 'mode' | 'pattern'> {
  readonly call?: { readonly source: { traceId: string | undefined } } | undefined;
}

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
    subject: TracedAcquisition,
    acquire: () => Promise<AcquireResult>,
    server: unknown,
  ): Promise<AcquireResult>;
  /** Calls `run`, the guarded work, once and returns its result. */
  holding<T>(lease: Lease, run: () => T): T;
}
