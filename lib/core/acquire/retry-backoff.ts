/** Chooses the delay before a waiter retries its claim. */
import { Backoff } from '../../common/time/backoff.js';
import type { Busy } from '../../spi/lock-backend.js';

/** The delays between retries while requests fail. Retries end when the `wait` of the call expires. */
const FAILURE_BACKOFF = { initialMs: 25, maxMs: 1_000 };
/** The minimum delay without a notification. */
const MIN_DELAY_MS = 5;
/**
 * Bounds consecutive immediate retries, which would starve the event loop if every response came with a notification.
 */
const MAX_IMMEDIATE_RETRIES = 3;

export class RetryBackoff {
  private readonly failures = new Backoff(FAILURE_BACKOFF);
  private immediateRetries = 0;

  /** Backs off exponentially until the next response. */
  afterFailureMs(): number {
    return this.failures.nextMs();
  }

  /** For a notification that arrived during the request. */
  afterNotificationMs(): number {
    this.failures.reset();
    return ++this.immediateRetries > MAX_IMMEDIATE_RETRIES ? MIN_DELAY_MS : 0;
  }

  /** Waits for the holder's expiry or the next poll, whichever is sooner. */
  afterBusyMs({ expiresInMs = NaN }: Busy, pollMs: number): number {
    this.failures.reset();
    this.immediateRetries = 0;
    return Math.max(MIN_DELAY_MS, Number.isNaN(expiresInMs) ? pollMs : Math.min(pollMs, expiresInMs + 1));
  }
}
