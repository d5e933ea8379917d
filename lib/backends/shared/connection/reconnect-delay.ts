import { backoffMs } from '../../../common/time/backoff.js';

/** Exponential reconnect backoff, with jitter so that instances do not all reconnect at once. */
export function reconnectDelayMs(attempt: number): number {
  return backoffMs({ initialMs: 50, maxMs: 1000 }, attempt - 1) * (0.5 + Math.random() / 2);
}
