/** A clock for tests that moves only when advanced. */
import type { Clock, Timer } from '../common/time/clock.js';
import { nextTurn, setImmediate } from '../common/async/native-scheduling.js';

/** The number of event-loop ticks that pending callbacks get to run. */
const SETTLING_TICKS = 3;

interface PendingTimer extends Timer {
  readonly callback: () => void;
  readonly dueAtMs: number;
}

/**
 * A clock that moves only when the test advances it, so long leases can expire without real waiting.
 *
 * Timers fire one at a time, in order of their due time. Pending promise callbacks run between timers, as they
 * would in real time.
 *
 * @example
 * const clock = new ManualClock();
 * const locks = LockModule.forRoot({ clock, backend: memory() });
 * await clock.advance(30_000);
 */
export class ManualClock implements Clock {
  /** In creation order. */
  private readonly timers = new Set<PendingTimer>();
  private nowMs: number;

  /** @param startMs the initial time; default 0 */
  constructor(startMs = 0) {
    this.nowMs = startMs;
  }

  now(): number {
    return this.nowMs;
  }

  /** The number of timers that have neither fired nor been cleared. Use it to detect leaks. */
  get pendingTimers(): number {
    return this.timers.size;
  }

  /**
   * Sets a timer. A delay of 0 or less fires on the next event-loop tick; other timers fire when the clock is
   * advanced.
   */
  setTimer(callback: () => void, delayMs: number): Timer {
    const timer: PendingTimer = {
      callback,
      dueAtMs: this.nowMs + Math.max(0, delayMs),
      clear: () => void this.timers.delete(timer),
    };
    this.timers.add(timer);
    if (!(delayMs > 0)) setImmediate(() => this.fire(timer));
    return timer;
  }

  /**
   * Advances the clock by `ms`, fires the timers that become due, and resolves once pending callbacks have run.
   *
   * @throws RangeError if `ms` is negative or not a finite number
   * @throws any error thrown by a timer callback
   */
  async advance(ms: number): Promise<void> {
    await this.jumpTo(this.nowMs + check(ms));
  }

  /**
   * Like {@link advance}, to an absolute time.
   *
   * @throws RangeError if that time is in the past
   * @throws any error thrown by a timer callback
   */
  async jumpTo(ms: number): Promise<void> {
    check(ms - this.nowMs);
    await this.settle();
    for (let next = this.nextDue(ms); next; next = this.nextDue(ms)) {
      this.nowMs = Math.max(this.nowMs, next.dueAtMs);
      this.fire(next);
      await this.settle();
    }
    this.nowMs = Math.max(this.nowMs, ms);
  }

  /**
   * Advances the clock without firing timers, as if the event loop had been blocked. Overdue timers fire at the
   * next {@link advance}, such as `advance(0)`.
   *
   * @throws RangeError if `ms` is negative or not a finite number
   */
  skip(ms: number): void {
    this.nowMs += check(ms);
  }

  /** Runs pending promise callbacks, immediates and zero-delay timers without advancing the clock. */
  async settle(): Promise<void> {
    for (let turn = 0; turn < SETTLING_TICKS; turn++) await nextTurn();
  }

  private nextDue(untilMs: number): PendingTimer | undefined {
    let next: PendingTimer | undefined;
    for (const timer of this.timers) {
      if (timer.dueAtMs <= untilMs && (!next || timer.dueAtMs < next.dueAtMs)) next = timer;
    }
    return next;
  }

  private fire(timer: PendingTimer): void {
    if (this.timers.delete(timer)) timer.callback();
  }
}

function check(ms: number): number {
  if (ms >= 0 && ms < Infinity) return ms;
  throw new RangeError(
    `A clock cannot be moved by ${ms} ms; expected a finite, non-negative number of milliseconds.`,
  );
}
