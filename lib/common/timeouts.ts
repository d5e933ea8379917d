/** Bounded waits on an injected clock. */
import type { Clock, Timer } from './clock.js';
import { forgetAbort, onceAborted } from './abort.js';

/**
 * After a blocked event loop, timers fire before sockets are read. Timeouts are deferred by one iteration, so that
 * responses already received are read first.
 */
export const TIMEOUT_DEFERRAL_MS = 0;

/** Sets the timeout of a request, deferred by {@link TIMEOUT_DEFERRAL_MS}. */
export function setResponseTimer(clock: Clock, onTimeout: () => void, limitMs: number): Timer {
  let timer = clock.setTimer(() => {
    timer = clock.setTimer(onTimeout, TIMEOUT_DEFERRAL_MS);
  }, limitMs);
  return { clear: () => timer.clear() };
}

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

/** Settles like `work`, or rejects after `limitMs`. The work is not cancelled. */
export function within<T>(clock: Clock, limitMs: number, work: Promise<T>): Promise<T> {
  return raceTimer(work, limitMs, (onTimeout) => clock.setTimer(onTimeout, limitMs));
}

/** Like {@link within}, but accepts a response that arrived while the event loop was blocked. */
export function responseWithin<T>(clock: Clock, limitMs: number, response: Promise<T>): Promise<T> {
  return raceTimer(response, limitMs, (onTimeout) => setResponseTimer(clock, onTimeout, limitMs));
}

function raceTimer<T>(
  work: Promise<T>,
  limitMs: number,
  setTimer: (onTimeout: () => void) => Timer,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimer(() => reject(new Error(`no response within ${limitMs} ms`)));
    work.then(resolve, reject).finally(() => timer.clear());
  });
}

/** Sleeps and, unlike {@link pause}, keeps the process alive. */
export function sleep(clock: Clock, ms: number): Promise<void> {
  return new Promise((resolve) => {
    clock.setTimer(resolve, ms);
  });
}
