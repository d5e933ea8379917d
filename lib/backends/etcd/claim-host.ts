import type { Clock } from '../../common/clock.js';
import type { Busy, Claim, Grant, Place } from '../../spi/lock-backend.js';
import type { Entry } from './entry.js';
import type { ProcessEpochKey } from './process-epoch-key.js';
import type { LeasePool } from './lease-pool.js';
import type { WaitQueues } from './wait-queues.js';
import type { QueueWatches } from './predecessor-watcher.js';
import type { NamePool } from './name-pool.js';

/** What a stake needs of its backend. */
export interface ClaimHost {
  readonly clock: Clock;
  readonly queues: WaitQueues;
  readonly pool: NamePool;
  readonly leases: LeasePool;
  readonly epochKey: ProcessEpochKey;
  readonly watches: QueueWatches;
  /** One more step of that claim, whatever became of this stake. */
  acquire(claim: Claim): Promise<Grant | Place>;
  /** It has nothing on the servers any more. */
  forget(claimState: object): void;
  /** It is due earlier than before. */
  scheduleExpiry(atMs: number): void;
  report(error: Error): void;
  /**
   * Who it is that one has to wait for, and until when at most; undefined when somebody has gone, and the line has to be read
   * again.
   *
   * @param at the place of whoever waits
   * @param count how many are in the line, where it was abridged
   */
  describeBlocker(waitQueue: readonly Entry[], at: number, count?: number): Promise<Busy | undefined>;
}
