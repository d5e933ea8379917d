import type { Clock, Timer } from '../../common/clock.js';

/** Tells soon after something has come up, and while more of it comes only every so often. */
export class Paced {
  private toldAtMs = -Infinity;
  private isDue = false;
  private timer: Timer | undefined;

  /** @param write writes down all that has come up; never throws */
  constructor(
    private readonly clock: Clock,
    private readonly soonMs: number,
    private readonly pauseMs: number,
    private readonly write: () => void,
  ) {}

  /** There is something to tell. */
  due(): void {
    if (this.isDue) return;
    this.isDue = true;
    const leftMs = Math.max(this.soonMs, this.toldAtMs + this.pauseMs - this.clock.now());
    if (leftMs > 0) this.timer = this.clock.setTimer(() => this.tell(), leftMs, true);
    else queueMicrotask(() => this.tell());
  }

  /** At once, if there is something. */
  tell(): void {
    if (!this.isDue) return;
    this.timer?.clear();
    this.isDue = false;
    this.toldAtMs = this.clock.now();
    this.write();
  }
}
