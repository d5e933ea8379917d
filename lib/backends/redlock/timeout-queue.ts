/** Times out quorum requests with a single timer. */
import type { Clock, Timer } from '../../common/clock.js';

/** After an event loop stall, timers fire before sockets are read. One more iteration lets responses in. */
const IO_GRACE_MS = 0;

export interface TimedRequest {
  readonly sentAtMs: number;
  expire(): void;
}

/** All requests have the same timeout, so they expire in FIFO order and a response never resets the timer. */
export class TimeoutQueue {
  private readonly pending = new Set<TimedRequest>();
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly timeoutMs: number,
  ) {}

  add(request: TimedRequest): void {
    this.pending.add(request);
    this.timer ??= this.clock.setTimer(this.wake, this.timeoutMs, true);
  }

  delete(request: TimedRequest): void {
    this.pending.delete(request);
  }

  /** Expires all pending requests. */
  close(): void {
    this.timer?.clear();
    this.expire(Infinity);
  }

  private readonly wake = (): void => {
    const nowMs = this.clock.now();
    this.timer = this.clock.setTimer(() => this.expire(nowMs), IO_GRACE_MS, true);
  };

  private expire(nowMs: number): void {
    for (const request of this.pending) {
      const dueAtMs = request.sentAtMs + this.timeoutMs;
      if (dueAtMs > nowMs) {
        this.timer = this.clock.setTimer(this.wake, dueAtMs - this.clock.now(), true);
        return;
      }
      this.pending.delete(request);
      request.expire();
    }
    this.timer = undefined;
  }
}
