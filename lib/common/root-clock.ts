import { AsyncResource } from 'node:async_hooks';
import type { Clock, Timer } from './clock.js';

/**
 * The time of what a service does by itself, for all of its locks: its timers fire in nobody's request, whoever's call
 * it was that set them. Else each renewal would belong to the trace of the first who ever took a lock.
 */
export class RootClock implements Clock {
  private readonly root = new AsyncResource('nestjs-interlock');

  constructor(private readonly clock: Clock) {}

  now(): number {
    return this.clock.now();
  }

  setTimer(callback: () => void, delayMs: number, background?: boolean): Timer {
    return this.clock.setTimer(() => this.root.runInAsyncScope(callback), delayMs, background);
  }
}
