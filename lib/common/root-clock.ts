import { AsyncResource } from 'node:async_hooks';
import type { Clock, Timer } from './clock.js';

/**
 * A clock for background work, whose timers fire outside any caller's async context. Otherwise every renewal would
 * belong to the trace of the first acquisition.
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
