/** A real-time clock that is unaffected by fake timers. */
import type { Clock } from '../common/clock.js';

// captured before a test can install fake timers
const { setTimeout, clearTimeout, performance } = globalThis;
/** Node.js fires a longer timer at once. No test runs for this long. */
const MAX_DELAY_MS = 2 ** 31 - 1;

/** Its timers do not keep the process alive when a test leaves its application open. */
export const realTimeClock: Clock = {
  now: () => performance.now(),
  setTimer(callback, delayMs) {
    const timer = setTimeout(callback, Math.min(Math.max(0, Math.ceil(delayMs)), MAX_DELAY_MS));
    if (delayMs > 0) timer.unref();
    return { clear: () => clearTimeout(timer) };
  },
};
