/** Removes, in the background, the server state that failed or cancelled requests may have left. */
import { Backoff } from '../../common/time/backoff.js';
import type { Clock, Timer } from '../../common/time/clock.js';
import { setResponseTimer } from '../../common/time/timeouts.js';
import { hasFreedKey } from '../../spi/freed-key.js';
import type { LockEvents } from '../telemetry/events.js';
import type { RequestLimiters } from '../backend-calls/request-limiters.js';
import { OverdueCleanups } from './overdue-cleanups.js';

const MAX_CONCURRENCY = 32;
/** A retry round starts with this many cleanups, enough to test whether the server has recovered. */
const PROBES = 4;

interface Cleanup {
  /** The caller's key; `key` is the canonical one. */
  readonly name: string;
  readonly key: string;
  /** When the entry expires on the server. */
  readonly untilMs: number;
  readonly run: () => Promise<unknown>;
  /** True if it withdraws a claim, which the server may still run after `untilMs`. */
  readonly isWithdrawal: boolean;
  /** The round of its last attempt. */
  round: number;
}

/**
 * Retries each cleanup until it succeeds or the TTL makes it unnecessary.
 *
 * A new cleanup runs immediately even while others fail, because its shard or key may be healthy. Failed ones are
 * retried in rounds with exponential backoff, at most once per round.
 */
export class CleanupQueue {
  /** Cleanups that failed in this round come last. */
  private readonly pending = new Set<Cleanup>();
  private readonly inFlight = new Set<Cleanup>();
  private readonly overdue: OverdueCleanups;
  private round = 0;
  private readonly backoff = new Backoff({ initialMs: 50, maxMs: 2_000 });
  private timer: Timer | undefined;
  private closed = false;
  /** The number of cleanups that the shutdown has not waited for. */
  private skipped = 0;
  private readonly drainListeners: (() => void)[] = [];

  constructor(
    private readonly clock: Clock,
    private readonly limiters: RequestLimiters,
    private readonly events: LockEvents,
  ) {
    this.overdue = new OverdueCleanups(clock);
  }

  get size(): number {
    return this.pending.size + this.inFlight.size;
  }

  schedule(
    name: string,
    key: string,
    ttlMs: number,
    run: () => Promise<unknown>,
    isWithdrawal = false,
  ): void {
    if (this.closed) return;
    const cleanup: Cleanup = {
      name,
      key,
      untilMs: this.clock.now() + ttlMs,
      run,
      isWithdrawal,
      round: this.round,
    };
    if (this.hasRoomFor(key)) return void this.run(cleanup);
    cleanup.round = -1;
    this.pending.add(cleanup);
  }

  /** Resolves when no cleanup is pending, or after `limitMs`. Remaining entries are left to expire. */
  async drain(limitMs: number): Promise<void> {
    if (this.size > 0) {
      await new Promise<void>((resolve) => {
        const timer = setResponseTimer(this.clock, resolve, limitMs);
        this.drainListeners.push(() => {
          timer.clear();
          resolve();
        });
        this.startRound(MAX_CONCURRENCY);
      });
    }
    this.closed = true;
    this.overdue.close();
    this.timer?.clear();
    const count = this.size + this.skipped;
    if (count > 0) this.events.alert({ type: 'cleanups-left', count });
    this.pending.clear();
  }

  /** The cleanups of one slow key can fill the limit, so a few other keys may each exceed it by one. */
  private hasRoomFor(key: string): boolean {
    if (this.inFlight.size < MAX_CONCURRENCY) return true;
    const keys = new Set(Array.from(this.inFlight, (cleanup) => cleanup.key));
    return keys.size < MAX_CONCURRENCY && !keys.has(key);
  }

  private startRound(concurrency: number): void {
    this.timer?.clear();
    this.timer = undefined;
    this.round++;
    const nowMs = this.clock.now();
    for (const cleanup of this.pending) if (nowMs >= cleanup.untilMs) this.expire(cleanup);
    this.runPending(concurrency);
  }

  /** Starts cleanups not yet attempted in this round, up to `concurrency` in flight. */
  private runPending(concurrency: number): void {
    for (const cleanup of this.pending) {
      if (cleanup.round === this.round || this.inFlight.size >= concurrency) break;
      this.pending.delete(cleanup);
      cleanup.round = this.round;
      void this.run(cleanup);
    }
    this.notifyIfDrained();
  }

  private async run(cleanup: Cleanup): Promise<void> {
    this.inFlight.add(cleanup);
    const outcome = await this.limiters.outcome(cleanup.key, cleanup.run);
    this.inFlight.delete(cleanup);
    if (outcome.ok) {
      this.backoff.reset();
      this.events.alert({ type: 'cleanup-paid', key: cleanup.name });
      this.runPending(MAX_CONCURRENCY);
    } else if (outcome.isFinal) {
      this.drop(cleanup);
      this.runPending(MAX_CONCURRENCY);
    } else if (this.drainListeners.length > 0 && hasFreedKey(outcome.error)) {
      // The key is free and the caller has been answered, so a retry is not worth delaying the shutdown.
      this.skipped++;
      this.runPending(MAX_CONCURRENCY);
    } else {
      this.events.alert({ type: 'cleanup-owed', key: cleanup.name, error: outcome.error });
      if (this.closed) return;
      this.pending.add(cleanup);
      this.scheduleRound();
    }
  }

  /** The delay grows after each round without a success. */
  private scheduleRound(): void {
    if (this.timer) return;
    this.timer = this.clock.setTimer(() => this.startRound(PROBES), this.backoff.nextMs(), true);
  }

  private expire(cleanup: Cleanup): void {
    this.drop(cleanup);
    if (!cleanup.isWithdrawal) return;
    this.overdue.add(async () => {
      const outcome = await this.limiters.outcome(cleanup.key, cleanup.run);
      return outcome.ok || outcome.isFinal === true;
    });
  }

  private drop(cleanup: Cleanup): void {
    this.pending.delete(cleanup);
    this.events.alert({ type: 'cleanup-expired', key: cleanup.name });
  }

  private notifyIfDrained(): void {
    if (this.size > 0) return;
    this.backoff.reset();
    for (const listener of this.drainListeners.splice(0)) listener();
  }
}
