/** An extension of `LockBackend.tryBatch` between the core and the built-in backends. It is not public. */
import type { Claim, Grant, PendingClaim } from './lock-backend.js';

/** Any attempt to acquire an exclusive lock, or its release without `minHold`. */
export type ContendedEntry =
  | {
      readonly type: 'claim';
      readonly claim: Claim;
      /** The result of the claim's previous attempt, if this is a retry. */
      readonly place?: PendingClaim | undefined;
    }
  | { readonly type: 'release'; readonly grant: Grant };

/**
 * An applied entry has the result of `claim`, `retry` or `release`. The other two had no effect: a `skipped` entry must
 * be sent on its own, and a `postponed` one may join a later batch. A backend postpones an entry only a few times.
 */
export type ContendedResult = Grant | PendingClaim | 'released' | 'skipped' | 'postponed';

/** In entry order. A result that follows later, such as a release after its notifications, does not delay the others. */
export type ContendedResults = readonly (ContendedResult | Promise<ContendedResult>)[];

/** A backend whose batches can also join wait queues and hand locks off. */
export interface ContendedBatching {
  /** While false, the batches receive only the entries that `tryBatch` would. */
  readonly batchesContendedKeys: boolean;
  /** Replaces `tryBatch`, and has its contract for failures. No entry may wait for another transaction. */
  tryContendedBatch(entries: readonly ContendedEntry[]): Promise<ContendedResults>;
}
