import type { Clock } from '../common/clock.js';
import type { LockSnapshot } from '../spi/lock-backend.js';
import { EitherSignal } from '../common/abort.js';
import { pause } from '../common/timeouts.js';
import type { HeldLease } from '../core/lease/lease.js';
import type { LockOptions } from '../core/options.js';
import { leaderKey, type Election } from './leadership-settings.js';

/** What a contest needs of the lock service. */
export interface ContestHost {
  readonly clock: Clock;
  contest(
    key: string,
    options: LockOptions,
    identity: string,
    renewEveryMs: number,
    onQueued?: () => void,
  ): Promise<HeldLease>;
  inspect(key: string): Promise<LockSnapshot | null>;
  /** Whether it is less to look every so often than to show life in the server's line. */
  isLessToLook(everyMs: number): boolean;
  /** By chance, so that not all replicas do the same at one moment. */
  spread(longestMs: number): number;
}

/** So many wait for the end of a leader; who comes next leads within milliseconds. */
const STANDBYS = 3;
const ENOUGH = new Error('Enough other candidates are already waiting.');

/**
 * Waits for the lock of a group, for as long as it takes. Whoever stands in the server's line has to show life there
 * several times a second, so only a few do: the others look every `retry` whether they are needed.
 */
export class Contest {
  private readonly key: string;

  constructor(
    group: string,
    private readonly host: ContestHost,
    private readonly election: Election,
    private readonly name: string,
    private readonly onQueued?: () => void,
  ) {
    this.key = leaderKey(group);
  }

  /** Rejects with the reason of `end` when that aborts. */
  async win(end: AbortSignal): Promise<HeldLease> {
    const { clock } = this.host;
    for (;;) {
      const lease = await this.standInLine(end);
      if (lease) return lease;
      do await pause(clock, this.election.retryMs, end);
      while (!end.aborted && (await this.seesFullLine(STANDBYS)) !== false);
    }
  }

  /** Undefined when there are enough others. */
  private async standInLine(end: AbortSignal): Promise<HeldLease | undefined> {
    const leaving = new AbortController();
    const { ttlMs, retryMs } = this.election;
    const either = new EitherSignal([end, leaving.signal]);
    void this.leaveFullLine(leaving);
    try {
      const options = { ttl: ttlMs, wait: Infinity, signal: either.signal, pattern: this.key };
      return await this.host.contest(this.key, options, this.name, retryMs, this.onQueued);
    } catch (error) {
      if (error === ENOUGH) return undefined;
      throw error;
    } finally {
      either.end();
      leaving.abort();
    }
  }

  /** One after the other: those who look later see that others have gone. */
  private async leaveFullLine(leaving: AbortController): Promise<void> {
    const { host, election } = this;
    const { signal } = leaving;
    while (!signal.aborted) {
      await pause(host.clock, host.spread(election.ttlMs), signal);
      if (signal.aborted || !host.isLessToLook(election.retryMs)) continue;
      if (await this.seesFullLine(STANDBYS + 1)) leaving.abort(ENOUGH);
    }
  }

  /** Undefined when the server does not say. One without a leader needs everybody: who stands there may be dead. */
  private async seesFullLine(full: number): Promise<boolean | undefined> {
    try {
      const snapshot = await this.host.inspect(this.key);
      return snapshot !== null && snapshot.holders.length > 0 && snapshot.waiting >= full;
    } catch {
      return undefined;
    }
  }
}
