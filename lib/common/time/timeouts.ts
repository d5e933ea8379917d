/** Bounded waits on an injected clock. */
import type { Clock, Timer } from './clock.js';
import { forgetAbort, onceAborted } from '../async/abort.js';

/**
 * After a blocked event loop, timers fire before sockets are read. Timeouts are deferred by one iteration, so that
 * responses already received are read first.
 */
export const TIMEOUT_DEFERRAL_MS = 0;

/**
 * Sets the timeout of a request, which a stall of this process does not use up. The limit runs as two consecutive
 * halves, so a request that a stall kept from being sent still gets the second one, and a response that arrived during a
 * stall is read before `onTimeout` is called. Without a stall, it fires after `limitMs`.
 *
 * @param background true if it must not keep the process alive
 */
export function setResponseTimer(
  clock: Clock,
  onTimeout: () => void,
  limitMs: number,
  background = false,
): Timer {
  const after = (delayMs: number, next: () => void): Timer =>
    (timer = clock.setTimer(next, delayMs, background));
  let timer: Timer = clock.setTimer(
    () => after(limitMs / 2, () => after(TIMEOUT_DEFERRAL_MS, onTimeout)),
    limitMs / 2,
    background,
  );
  return { clear: () => timer.clear() };
}

/** Settles like `response`, or rejects when its {@link setResponseTimer} fires. The request is not cancelled. */
export function within<T>(clock: Clock, limitMs: number, response: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setResponseTimer(clock, () => reject(noResponse(limitMs)), limitMs);
    const clear = (): void => timer.clear();
    response.then(clear, clear);
    response.then(resolve, reject);
  });
}

/** The error of a request that timed out. */
export function noResponse(limitMs: number): Error {
  return new Error(`no response within ${limitMs} ms`);
}

/**
 * Whether a request took so long to fail that those queued behind it would pile up. A prompt refusal holds up nobody,
 * and may be due to its own input.
 */
export function isSlowFailure(elapsedMs: number, limitMs: number): boolean {
  return elapsedMs >= limitMs / 10;
}

/** Like {@link within}, but only resolves with whether `response` settled in time. Never rejects. */
export function settledWithin(clock: Clock, limitMs: number, response: Promise<unknown>): Promise<boolean> {
  return settledBefore(response, (onEnd) => setResponseTimer(clock, onEnd, limitMs));
}

/**
 * Like {@link settledWithin}, for a limit that the user has set on the application's own work. A blocked event loop
 * counts against it.
 */
export function finishedWithin(clock: Clock, limitMs: number, work: Promise<unknown>): Promise<boolean> {
  return settledBefore(work, (onEnd) => clock.setTimer(onEnd, limitMs));
}

function settledBefore(work: Promise<unknown>, setTimer: (onEnd: () => void) => Timer): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimer(() => resolve(false));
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

/** Sleeps and, unlike {@link pause}, keeps the process alive. */
export function sleep(clock: Clock, ms: number): Promise<void> {
  return new Promise((resolve) => {
    clock.setTimer(resolve, ms);
  });
}
