/**
 * Scheduling that fake timers do not stop. Their replacements would never deliver the response of a real server.
 *
 * A setup file may install them before this package loads, and they also replace the exports of `node:timers` and
 * `node:timers/promises`. They leave promises and the class of `scheduler` alone.
 */
import { scheduler } from 'node:timers/promises';

/** Has no substitute, so it must not be faked before this package loads. */
export const { nextTick } = process;

const RESOLVED = Promise.resolve();

export function queueMicrotask(callback: () => void): void {
  void RESOLVED.then(callback);
}

/** Resolves after the I/O callbacks of this turn of the event loop. */
export function nextTurn(): Promise<void> {
  return scheduler.yield();
}

export function setImmediate(callback: () => void): void {
  void scheduler.yield().then(callback);
}

/** Waits in real time, for delays that are not those of a lock service's clock. Rejects if the signal aborts. */
export function realDelay(ms: number, options?: { signal?: AbortSignal; ref?: boolean }): Promise<void> {
  // The mock timers of `node:test` replace `wait` on the object. Bun's scheduler has no class.
  const prototype = Object.getPrototypeOf(scheduler) as Partial<typeof scheduler>;
  return (prototype.wait ?? scheduler.wait).call(scheduler, ms, options);
}
