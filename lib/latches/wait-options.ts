import type { Duration } from '../common/duration.js';

/** Options for waiting on a latch or barrier. */
export interface WaitOptions {
  /** Up to 30 days, or `Infinity` for no timeout. Default: the module's `wait` ('5s'). */
  readonly timeout?: Duration;
  /** Cancels the wait when aborted. */
  readonly signal?: AbortSignal;
}
