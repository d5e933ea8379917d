/** Extensions of `LockBackend.tryBatch` between the core and the built-in backends. They are not public. */
import type { Claim, Grant, PendingClaim } from './lock-backend.js';

/** Any attempt to acquire a lock, or its release without `minHold`. */
export type ContendedEntry =
  | {
      readonly type: 'claim';
      readonly claim: Claim;
      /** The result of the claim's previous attempt, if this is a retry. */
      readonly place?: PendingClaim | undefined;
    }
  | { readonly type: 'release'; readonly grant: Grant };

export function claimOf(entry: ContendedEntry): Claim {
  return entry.type === 'claim' ? entry.claim : entry.grant.claim;
}

/**
 * An applied entry has the result of `claim`, `retry` or `release`. The other two had no effect: a `skipped` entry must
 * be sent on its own, and a `postponed` one may join a later batch. A backend postpones an entry only a few times.
 */
export type ContendedResult = Grant | PendingClaim | 'released' | 'skipped' | 'postponed';

/**
 * In entry order. A result that follows later, such as a release after its notifications, does not delay the others,
 * and one that rejects does not fail them.
 */
export type ContendedResults = readonly (ContendedResult | Promise<ContendedResult>)[];

/** The result of an entry whose outcome is unknown. */
export function failedResult(reason: unknown): Promise<never> {
  const error = reason as Error;
  const result = Promise.reject(error);
  // Nothing awaits the results of a batch that has timed out.
  result.catch(() => undefined);
  return result;
}

/** A backend whose batches of exclusive locks can also join wait queues and hand locks off. */
export interface ContendedBatching {
  /** While false, the batches receive only the entries that `tryBatch` would. */
  readonly batchesContendedKeys: boolean;
  /**
   * Set if a batch is cheap and needs no connection of its own. Requests then share batches while more than this many
   * are outstanding, instead of `maxConcurrency`.
   */
  readonly batchesAbove?: number;
  /** Replaces `tryBatch`, and has its contract for failures. No entry may wait for another transaction. */
  tryContendedBatch(entries: readonly ContendedEntry[]): Promise<ContendedResults>;
}

/** A backend that can apply many requests for one key with one request and one commit. */
export interface KeyBatching {
  /** The maximum number of entries; 1 while the server cannot combine requests. */
  readonly keyBatchSize: number;
  /**
   * The entries are releases of shared and semaphore leases, and then claims of any mode. Each has the effect that it
   * would have on its own, or is skipped, as the release of a lease that is gone always is. The batch may wait for other
   * requests for its key. It has the contract of `tryBatch` for failures.
   */
  tryKeyBatch(entries: readonly ContendedEntry[]): Promise<ContendedResults>;
}
