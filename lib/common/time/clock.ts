/** The injectable time source and its default, which also counts time spent in system suspend. */

/** A timer that was set on a {@link Clock}. Clearing it twice, or after it fired, is harmless. */
export interface Timer {
  /** Cancels the timer. */
  clear(): void;
}

/** Time source for all waits and time comparisons in the library. Tests can replace it to control time. */
export interface Clock {
  /** Monotonic time in fractional milliseconds from an arbitrary origin. */
  now(): number;
  /**
   * Calls `callback` once, `delayMs` from now (at once, but never synchronously, when not positive).
   * A `background` timer does not keep the process alive.
   */
  setTimer(callback: () => void, delayMs: number, background?: boolean): Timer;
}

/** Node turns longer delays into 1 ms, so a longer wait chains several timers. */
const MAX_DELAY_MS = 2 ** 31 - 1;

/**
 * The difference of two times can exceed a whole number by a rounding error. That must not add a millisecond to a delay,
 * because a test that advances fake timers by exactly its timeout would hang.
 */
const ROUNDING_ERROR_MS = 0.001;

class SystemTimer implements Timer {
  private handle!: NodeJS.Timeout;

  constructor(
    private readonly callback: () => void,
    delayMs: number,
    private readonly background: boolean,
  ) {
    this.arm(delayMs);
  }

  clear(): void {
    clearTimeout(this.handle);
  }

  private arm(delayMs: number): void {
    if (delayMs > MAX_DELAY_MS) {
      this.handle = setTimeout(() => this.arm(delayMs - MAX_DELAY_MS), MAX_DELAY_MS);
    } else {
      const wholeMs = delayMs > 0 ? Math.max(1, Math.ceil(delayMs - ROUNDING_ERROR_MS)) : 0;
      this.handle = setTimeout(this.callback, wholeMs);
    }
    if (this.background) this.handle.unref();
  }
}

/** The wall clock has millisecond resolution; gains up to this size are noise. */
const TOLERANCE_MS = 5;

/** Cached, because reading it costs more than reading both clocks. */
const { timeOrigin } = performance;

/** How far the wall clock is ahead of the monotonic one, from the start of the process. */
function wallClockLeadMs(monotonicMs: number): number {
  return Date.now() - timeOrigin - monotonicMs;
}

/** Process-wide, so that all instances agree. */
const suspension = { totalMs: 0, leadMs: wallClockLeadMs(performance.now()) };

/**
 * The monotonic clock, plus any time that the wall clock has gained on it.
 *
 * Either clock alone could let a lease outlive its expiry on the server: the monotonic clock stops while the
 * machine is suspended, and the wall clock can be set back. So could the maximum of the two, after a forward
 * jump is corrected. Gains are therefore permanent, which can only end a lease early.
 */
export class SystemClock implements Clock {
  now(): number {
    const monotonicMs = performance.now();
    const leadMs = wallClockLeadMs(monotonicMs);
    const gainedMs = leadMs - suspension.leadMs;
    if (gainedMs > TOLERANCE_MS) suspension.totalMs += gainedMs;
    if (gainedMs > TOLERANCE_MS || gainedMs < 0) suspension.leadMs = leadMs;
    return monotonicMs + suspension.totalMs;
  }

  setTimer(callback: () => void, delayMs: number, background = false): Timer {
    return new SystemTimer(callback, delayMs, background);
  }
}

/** The default clock. */
export const systemClock: Clock = new SystemClock();
