import type { AcquirePipeline } from '../core/acquire/acquire-pipeline.js';
import type { GuardOptions, ResolvedLockOptions } from '../core/input/options.js';
import type { Lease } from '../core/lease/lease.interface.js';
import type { HeldLease } from '../core/lease/lease.js';

/** The steps of `LockService.using`, for the features that decide something between them. */
export interface LockSteps {
  readonly resolve: (options: GuardOptions) => ResolvedLockOptions;
  readonly acquire: AcquirePipeline['acquire'];
  /** Runs the body in the scope of the lease, then releases it. */
  readonly guard: (
    lease: HeldLease,
    options: ResolvedLockOptions,
    body: (lease: Lease) => unknown,
  ) => Promise<unknown>;
  /** Makes work that has left the async context of the body a child of the lease's span again. */
  readonly inHoldSpan: <T>(lease: Lease, work: () => T) => T;
}
