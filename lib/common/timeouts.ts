/** Bounded waits on an injected clock. */
import type { Clock } from './clock.js';
import { forgetAbort, onceAborted } from './abort.js';

/** Resolves with true when the work settles, or with false after `limitMs`. Never rejects. */
export function settledWithin(clock: Clock, limitMs: number, work: Promise<unknown>): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = clock.setTimer(() => resolve(false), limitMs);
    const settled = (): void => {
      timer.clear();
      resolve(true);
    };
    work.then(settled, settled);
  });
}

/** Sleeps without keeping the process alive, and ends early if the signal aborts. Never rejects. */
export function pause(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const end = (): void => {
      timer.clear();
      if (signal) forgetAbort(signal, end);
      resolve();
    };
    const timer = clock.setTimer(end, ms, true);
    if (signal) onceAborted(signal, end);
  });
}
