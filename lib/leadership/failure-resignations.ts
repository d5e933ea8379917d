import type { Clock } from '../common/time/clock.js';
import { pause } from '../common/time/timeouts.js';
import type { LeaderWatcher } from './leader-watcher.js';

/** How long a resignation that has not helped prevents another. */
const INTERVAL_MS = 3_600_000;

/**
 * Decides whether a leader resigns because an `@OnElected` method keeps failing. Each resignation aborts the group's
 * other work, so one that has not helped is not repeated. It has helped if a successor stays the leader.
 */
export class FailureResignations {
  private blockedUntilMs = -Infinity;
  private watching: AbortController | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly watcher: LeaderWatcher,
  ) {}

  /**
   * Returns whether to resign now.
   *
   * @param termMs how long a successor that fails in the same way would hold the leader lock
   */
  request(termMs: number): boolean {
    if (this.clock.now() < this.blockedUntilMs) return false;
    this.blockedUntilMs = this.clock.now() + INTERVAL_MS;
    this.watching = new AbortController();
    void this.watchSuccessors(2 * termMs, this.watching.signal);
    return true;
  }

  /** Call when this instance is elected again, and at shutdown. */
  stopWatching(): void {
    this.watching?.abort();
  }

  private async watchSuccessors(everyMs: number, signal: AbortSignal): Promise<void> {
    let previous: bigint | undefined;
    while (this.clock.now() < this.blockedUntilMs) {
      await pause(this.clock, everyMs, signal);
      if (signal.aborted) return;
      const term = (await this.watcher.readCached())?.term;
      if (term !== undefined && term === previous) this.blockedUntilMs = -Infinity;
      previous = term;
    }
  }
}
