/** The delay before a failed message is delivered again. */
import { backoffMs, withJitter } from '../../common/time/backoff.js';
import { durationMs, type Duration } from '../../common/input/duration.js';

/** Five deliveries then span at least 3 minutes 45 seconds, which outlasts a dependency's restart. */
const DEFAULT_BACKOFF_MS = 30_000;
const MAX_DELAY_MS = 3_600_000;
const BACKOFF = { minMs: 0, maxMs: 86_400_000 };

/** @throws LockConfigurationError unless the value is a duration of at most a day */
export function checkBackoff(backoff: Duration = DEFAULT_BACKOFF_MS): number {
  return durationMs('backoff', backoff, BACKOFF);
}

/** Doubles with each delivery, up to an hour or `initialMs` if that is longer. Jitter shortens it by up to half. */
export function redeliveryDelayMs(initialMs: number, deliveries: number): number {
  if (initialMs === 0) return 0;
  const policy = { initialMs, maxMs: Math.max(initialMs, MAX_DELAY_MS) };
  return Math.round(withJitter(backoffMs(policy, deliveries - 1)));
}
