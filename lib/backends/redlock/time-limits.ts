import type { Clock, Timer } from '../../common/clock.js';

/** After an event loop that stood still timers fire before the sockets are read; one more turn, and they have been. */
const ANSWERS_IN_HAND_MS = 0;

/** What answers are awaited for. */
export interface Question {
  readonly sentAtMs: number;
  /** Nobody is waited for any longer. */
  expire(): void;
}

/** All questions have the same time, so they run out in their order: one timer serves them, and an answer touches none. */
export class TimeLimits {
  private readonly open = new Set<Question>();
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly limitMs: number,
  ) {}

  add(question: Question): void {
    this.open.add(question);
    this.timer ??= this.clock.setTimer(this.wake, this.limitMs, true);
  }

  delete(question: Question): void {
    this.open.delete(question);
  }

  /** Ends those that are open. */
  close(): void {
    this.timer?.clear();
    this.expire(Infinity);
  }

  private readonly wake = (): void => {
    const nowMs = this.clock.now();
    this.timer = this.clock.setTimer(() => this.expire(nowMs), ANSWERS_IN_HAND_MS, true);
  };

  private expire(nowMs: number): void {
    for (const question of this.open) {
      const dueAtMs = question.sentAtMs + this.limitMs;
      if (dueAtMs > nowMs) {
        this.timer = this.clock.setTimer(this.wake, dueAtMs - this.clock.now(), true);
        return;
      }
      this.open.delete(question);
      question.expire();
    }
    this.timer = undefined;
  }
}
