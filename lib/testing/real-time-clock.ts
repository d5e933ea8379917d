/** A real-time clock that is unaffected by fake timers. */
import type { Clock } from '../common/time/clock.js';
import { realDelay } from '../common/async/native-scheduling.js';

/** Node.js fires a longer timer at once. No test runs for this long. */
const MAX_DELAY_MS = 2 ** 31 - 1;

/** Its timers do not keep the process alive when a test leaves its application open. */
export const realTimeClock: Clock = {
  // Fake timers replace `performance.now` and `process.hrtime`.
  now: () => process.uptime() * 1_000,
  setTimer(callback, delayMs) {
    const cleared = new AbortController();
    const { signal } = cleared;
    realDelay(Math.min(Math.max(0, Math.ceil(delayMs)), MAX_DELAY_MS), { signal, ref: !(delayMs > 0) }).then(
      () => signal.aborted || callback(),
      () => undefined,
    );
    return { clear: () => cleared.abort() };
  },
};
