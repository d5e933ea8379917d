import type { ClaimTracker } from '../shared/tracked-claim.js';
import type { Busy } from '../../spi/lock-backend.js';
import type { Entry } from './entry.js';
import type { ProcessEpochKey } from './process-epoch-key.js';
import type { LeasePool } from './lease-pool.js';
import type { WaitQueues } from './wait-queues.js';
import type { QueueWatches } from './predecessor-watcher.js';
import type { NamePool } from './name-pool.js';

/** The backend services that `ClaimState` and `QueueEntryWriter` depend on. */
export interface ClaimHost extends ClaimTracker {
  readonly queues: WaitQueues;
  readonly pool: NamePool;
  readonly leases: LeasePool;
  readonly epochKey: ProcessEpochKey;
  readonly watches: QueueWatches;
  /**
   * Returns the holder and an upper bound for its TTL, or undefined if the queue must be read again.
   *
   * @param at the waiter's position
   * @param count the length of the queue, if only part of it was read
   */
  describeBlocker(waitQueue: readonly Entry[], at: number, count?: number): Promise<Busy | undefined>;
}
