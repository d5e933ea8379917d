/** Tracks running jobs so that graceful shutdown can drain them. */
import { settledWithin } from '../../common/timeouts.js';
import type { Clock } from '../../common/clock.js';
import { LockError } from '../../common/errors.js';
import type { ScheduledCall } from '../internals/schedule.js';

/** A run that this instance has claimed, so no other instance will execute it. */
export interface ClaimedRun {
  /** Whether it is waiting for an inner lock. */
  isWaiting: boolean;
}

/**
 * Tracks work that has no external caller. States: open → draining (`closing` has aborted, nothing new starts) →
 * drained (`over` has aborted). The jobs feature installs the four hooks. Reachable from `GuardRunner`, so public
 * member names must stay.
 */
export class BackgroundWork {
  /** Hook: returns a reason to skip a scheduled call, for example because it runs elsewhere. */
  objection: (call: ScheduledCall) => string | undefined = () => undefined;
  /** Hook: returns the claimed run that encloses the caller. */
  claimedRun: () => ClaimedRun | undefined = () => undefined;
  /** Hook: wraps each admitted scheduled run to record it, and may skip it. */
  account: (call: ScheduledCall, run: () => Promise<unknown>) => Promise<unknown> = (_, run) => run();
  /** Hook: called for each skipped call, with the reason. */
  leftOut: (site: string, why: string) => void = () => undefined;
  private readonly running = new Set<Promise<unknown>>();
  private readonly controller = new AbortController();
  private readonly ending = new AbortController();
  private draining: Promise<void> | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly limitMs: number,
  ) {}

  /** Aborts when draining starts. */
  get closing(): AbortSignal {
    return this.controller.signal;
  }

  /** Aborts when draining has finished or timed out. */
  get over(): AbortSignal {
    return this.ending.signal;
  }

  /** Returns the reason to skip a scheduled or manual call; undefined if it may run. */
  refusal(scheduled: ScheduledCall | undefined): string | undefined {
    if (this.closing.aborted) return 'the application is closing';
    return scheduled && this.objection(scheduled);
  }

  /** Runs work that shutdown waits for. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    const running = work();
    this.running.add(running);
    try {
      return await running;
    } finally {
      this.running.delete(running);
    }
  }

  /** Stops admitting work. Resolves when running work has finished, or at the shutdown timeout. */
  drain(): Promise<void> {
    return (this.draining ??= this.close());
  }

  private async close(): Promise<void> {
    this.controller.abort(new LockError('The application is closing.'));
    if (this.running.size > 0) {
      await settledWithin(this.clock, this.limitMs, Promise.allSettled(this.running));
    }
    this.ending.abort();
  }
}
