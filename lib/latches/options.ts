/** Options and validation shared by the latch, barrier and counter services. */
import { LockConfigurationError, show } from '../common/errors/errors.js';
import type { Duration } from '../common/input/duration.js';

/** Options for waiting on a latch or barrier. */
export interface WaitOptions {
  /** Up to 30 days, or `Infinity` for no timeout. Default: the module's `wait` ('5s'). */
  readonly timeout?: Duration;
  /** Cancels the wait when aborted. */
  readonly signal?: AbortSignal;
}

/** @throws LockConfigurationError unless the value is an integer from `min` to `max` */
export function checkInteger(option: string, value: unknown, min: number, max: number): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) return value;
  throw new LockConfigurationError(`${option} is ${show(value)}; expected an integer from ${min} to ${max}.`);
}
