/** The background loop of every feature that polls, and that a notification can wake early. */
import type { Clock, Timer } from './clock.js';

export interface PollLoopOptions {
  readonly clock: Clock;
  /**
   * Polls once. It handles its own errors, and so never rejects.
   *
   * @param cause whether the loop was woken, or its delay has passed
   * @returns the delay until the next poll: 0 for at once, `Infinity` for none until the loop is woken
   */
  readonly poll: (cause: 'wake' | 'timer') => Promise<number>;
  /** Whether a sleeping loop keeps the process alive. Default: false. */
  readonly keepsProcessAlive?: boolean;
  /** Runs the loop in an async context other than that of the caller that woke it. */
  readonly inScope?: (run: () => Promise<void>) => Promise<void>;
}

/**
 * Runs one poll at a time. No wake-up is lost: any number of them during a poll cause exactly one more, which begins
 * after them.
 *
 * States: idle (as created), sleeping until a timer fires, polling, and closed.
 */
export class PollLoop {
  private isRunning = false;
  private running: Promise<void> = Promise.resolve();
  private isWoken = false;
  private isClosed = false;
  private timer: Timer | undefined;
  /** When the timer fires; during a poll, the latest time for the next one. */
  private dueAtMs = Infinity;

  constructor(private readonly options: PollLoopOptions) {}

  get isPolling(): boolean {
    return this.isRunning;
  }

  /** Whether a timer is set for the next poll. */
  get isSleeping(): boolean {
    return this.timer !== undefined;
  }

  /** Polls now, or again after the poll in flight. Resolves as {@link settled} does. */
  wake(): Promise<void> {
    this.isWoken = true;
    if (!this.isRunning) this.start('wake');
    return this.running;
  }

  /** Brings the next poll forward, unless it is due sooner. */
  wakeWithin(delayMs: number, nowMs = this.options.clock.now()): void {
    const dueAtMs = nowMs + delayMs;
    if (dueAtMs >= this.dueAtMs) return;
    if (this.isRunning) this.dueAtMs = dueAtMs;
    else this.sleep(delayMs);
  }

  /** Drops the timer and the wake-ups so far. A failed poll calls this, so that they do not cut its backoff short. */
  cancel(): void {
    this.isWoken = false;
    this.timer?.clear();
    this.timer = undefined;
    this.dueAtMs = Infinity;
  }

  /** Resolves when no poll is in flight. */
  settled(): Promise<void> {
    return this.running;
  }

  /** Stops for good. Resolves when the poll in flight has ended. */
  close(): Promise<void> {
    this.isClosed = true;
    this.cancel();
    return this.running;
  }

  private start(cause: 'wake' | 'timer'): void {
    if (this.isClosed) return;
    const { inScope = (run) => run() } = this.options;
    this.isRunning = true;
    this.running = inScope(() => this.pollWhileWoken(cause));
  }

  private async pollWhileWoken(firstCause: 'wake' | 'timer'): Promise<void> {
    const { clock, poll } = this.options;
    let cause = firstCause;
    let delayMs: number;
    try {
      do {
        this.cancel();
        delayMs = await poll(cause);
        cause = 'wake';
      } while ((this.isWoken || delayMs <= 0) && !this.isClosed);
    } finally {
      this.isRunning = false;
    }
    this.sleep(Math.min(delayMs, this.dueAtMs - clock.now()));
  }

  private sleep(delayMs: number): void {
    this.cancel();
    if (this.isClosed || delayMs === Infinity) return;
    const { clock, keepsProcessAlive } = this.options;
    this.dueAtMs = clock.now() + delayMs;
    this.timer = clock.setTimer(() => this.start('timer'), delayMs, !keepsProcessAlive);
  }
}
