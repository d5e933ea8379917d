/** The public descriptions of holders and contention. */
import type { HolderDetails } from '../../common/errors/holder-details.js';
import type { HolderSnapshot, LockSnapshot } from '../../spi/lock-backend.js';

export type { HolderDetails };

/** One holder of a key. */
export interface HolderInfo extends HolderSnapshot {
  /**
   * Absent for a new lock, a leadership, a shard or a tick.
   *
   * If a process calls `using` or `acquire` more than 200 times per second, `site` may be a guess that starts with
   * `probably`. The `site` of a decorated method is always exact.
   *
   * ZooKeeper and etcd do not reveal how long a renewed lease has left, so on those backends `renews` stays true
   * until the holder's session expires.
   *
   * `waitsFor` includes the keys of every waiting call that the holder's code has started, even if the holder does
   * not await that call. With several lock services, it lists only the keys of the holder's own service.
   */
  readonly details?: HolderDetails;
}

/** A holder that waits for the key of the next step. The last step waits for the key of the first. */
export interface DeadlockStep {
  /** The held key, as `list` returns it. */
  readonly key: string;
  /** The held key, as its holder wrote it. */
  readonly name: string;
  readonly owner: string;
  /** Pass it to `forceRelease` to break the cycle here. */
  readonly fence: bigint;
  readonly details: HolderDetails;
}

/** Holders that wait for each other, so that none continues until a wait times out or a lock is released. */
export interface Deadlock {
  readonly cycle: readonly DeadlockStep[];
}

/** The state of one key, with the details that the instances have published. */
export interface LockInfo extends LockSnapshot {
  readonly holders: readonly HolderInfo[];
  /** The key as callers write it, if that is known and `key` is its shortened form. */
  readonly name?: string;
  /** The number of blocked calls in all instances. Absent if none has reported any; `waiting` is then a lower bound. */
  readonly waitingCallers?: number;
  /** Present if a holder is part of a deadlock. Its cycle starts with this key. */
  readonly deadlock?: Deadlock;
}

/**
 * A lock that its holder has kept for longer than its own `atMost`, or for two minutes if it has none, while other
 * calls time out or wait without a limit.
 */
export interface StuckLock {
  readonly lock: LockInfo;
  /** The holder that blocks the callers; one of `lock.holders`. */
  readonly holder: HolderInfo;
  /** Without `holder.details`, the time since a caller first met this holder. */
  readonly heldMs: number;
  /** The calls that timed out behind this holder, in all instances. */
  readonly timeouts: number;
}

/** The waits for one key in the last hour, in all instances. */
export interface ContendedKey {
  /** As `list` returns it. */
  readonly key: string;
  /** As callers write it. */
  readonly name: string;
  /** The calls that found the key busy, including those that timed out. */
  readonly waits: number;
  readonly timeouts: number;
  readonly totalWaitMs: number;
  readonly maxWaitMs: number;
}

/** The result of `LockService.contention`. */
export interface LockContention {
  /** Longest hold first. A lock in a deadlock may appear here too, with `lock.deadlock` set. */
  readonly stuck: readonly StuckLock[];
  readonly deadlocks: readonly Deadlock[];
  /**
   * At most 20, by timeouts and then by total wait.
   *
   * The numbers can lag by 10 s.
   */
  readonly keys: readonly ContendedKey[];
}

/** Options of `LockService.forceRelease`. */
export interface ForceReleaseOptions {
  /**
   * Evicts only the holder with this fencing token, as `inspect` shows it. A later holder, and the other holders of a
   * shared lock or semaphore, keep theirs. A string is read as a decimal integer. Default: all holders are evicted.
   */
  readonly fence?: bigint | string;
  /** Names the operator in the evicted holder's log. Default: the `identity` of this service. */
  readonly by?: string;
}
