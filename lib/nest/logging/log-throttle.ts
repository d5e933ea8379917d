import type { Clock, Timer } from '../../common/time/clock.js';

/** Throttles log output: writes `delayMs` after the first pending entry, and at most once per `intervalMs`. */
export class LogThrottle {
  private flushedAtMs = -Infinity;
  private isScheduled = false;
  private timer: Timer | undefined;

  /** @param write logs all pending entries; must not throw */
  constructor(
    private readonly clock: Clock,
    private readonly delayMs: number,
    private readonly intervalMs: number,
    private readonly write: () => void,
  ) {}

  schedule(): void {
    if (this.isScheduled) return;
    this.isScheduled = true;
    const leftMs = Math.max(this.delayMs, this.flushedAtMs + this.intervalMs - this.clock.now());
    if (leftMs > 0) this.timer = this.clock.setTimer(() => this.flush(), leftMs, true);
    else queueMicrotask(() => this.flush());
  }

  /** Writes pending entries immediately. */
  flush(): void {
    if (!this.isScheduled) return;
    this.timer?.clear();
    this.isScheduled = false;
    this.flushedAtMs = this.clock.now();
    this.write();
  }
}
