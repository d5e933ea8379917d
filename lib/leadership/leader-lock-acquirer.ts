/** Acquires a group's leader lock while limiting how many candidates queue on the server. */
import type { Clock } from '../common/time/clock.js';
import type { LockSnapshot } from '../spi/lock-backend.js';
import { CombinedSignal } from '../common/async/abort.js';
import { pause } from '../common/time/timeouts.js';
import type { HeldLease } from '../core/lease/lease.js';
import type { LockOptions } from '../core/input/options.js';
import { leaderKey, type ResolvedElection } from './leadership-settings.js';

/** The lock service operations that the acquirer needs. */
export interface AcquirerHost {
  readonly clock: Clock;
  acquire(
    key: string,
    options: LockOptions,
    identity: string,
    renewEveryMs: number,
    onQueued?: () => void,
  ): Promise<HeldLease>;
  inspect(key: string): Promise<LockSnapshot | null>;
  /** Whether polling at this interval costs less than the heartbeats of a wait queue entry. */
  isPollingCheaper(everyMs: number): boolean;
  /** Randomizes a delay, so that instances do not act in lockstep. */
  jitter(maxMs: number): number;
}

/** Candidates that stay in the wait queue, so that one takes over within milliseconds. */
const STANDBYS = 3;
const NOT_NEEDED = new Error('This candidate is not needed in the wait queue.');

/**
 * Waits indefinitely for the leader lock. Where a queue entry needs frequent heartbeats, only a few candidates queue.
 * The others poll every `retry` interval for a vacancy. An idle candidate never stays in the queue, and takes the lock
 * only if no other candidate wants it.
 */
export class LeaderLockAcquirer {
  private readonly key: string;

  constructor(
    group: string,
    private readonly host: AcquirerHost,
    private readonly election: ResolvedElection,
    private readonly name: string,
    private readonly isIdle: () => boolean,
    private readonly onQueued?: () => void,
  ) {
    this.key = leaderKey(group);
  }

  /** Rejects with the reason of `end` when that aborts. */
  async acquire(end: AbortSignal): Promise<HeldLease> {
    const { clock } = this.host;
    for (;;) {
      while (!end.aborted && this.isIdle() && !(await this.isVacant()))
        await pause(clock, this.election.retryMs, end);
      const lease = await this.waitInQueue(end);
      if (lease) return lease;
      do await pause(clock, this.election.retryMs, end);
      while (!end.aborted && (await this.isQueueFull(STANDBYS)) !== false);
    }
  }

  /** Resolves with undefined if enough other candidates are queued, or this one has become idle. */
  private async waitInQueue(end: AbortSignal): Promise<HeldLease | undefined> {
    const leaving = new AbortController();
    const { ttlMs, retryMs } = this.election;
    const either = new CombinedSignal([end, leaving.signal]);
    void this.leaveWhenNotNeeded(leaving);
    try {
      const options = { ttl: ttlMs, wait: Infinity, signal: either.signal, pattern: this.key };
      return await this.host.acquire(this.key, options, this.name, retryMs, this.onQueued);
    } catch (error) {
      if (error === NOT_NEEDED) return undefined;
      throw error;
    } finally {
      either.end();
      leaving.abort();
    }
  }

  /** Checks are staggered, so that later candidates see that others have left. */
  private async leaveWhenNotNeeded(leaving: AbortController): Promise<void> {
    const { host, election } = this;
    const { signal } = leaving;
    while (!signal.aborted) {
      await pause(host.clock, host.jitter(election.ttlMs), signal);
      if (this.isIdle()) leaving.abort(NOT_NEEDED);
      if (signal.aborted || !host.isPollingCheaper(election.retryMs)) continue;
      if (await this.isQueueFull(STANDBYS + 1)) leaving.abort(NOT_NEEDED);
    }
  }

  private isVacant(): Promise<boolean> {
    return this.host.inspect(this.key).then(
      (snapshot) => !snapshot?.holders.length,
      () => false,
    );
  }

  /** Undefined if the request fails. A queue without a leader is never full, because its waiters may be dead. */
  private async isQueueFull(capacity: number): Promise<boolean | undefined> {
    try {
      const snapshot = await this.host.inspect(this.key);
      return snapshot !== null && snapshot.holders.length > 0 && snapshot.waiting >= capacity;
    } catch {
      return undefined;
    }
  }
}
