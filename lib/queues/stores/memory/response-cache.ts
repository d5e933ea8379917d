import { BackendError } from '../../../spi/backend-error.js';
import type { Clock } from '../../../common/time/clock.js';
import type { RequestId } from '../../queue-store.js';

const RETENTION_MS = 60_000;

interface CachedResponse {
  readonly number: number;
  readonly response: unknown;
  readonly atMs: number;
}

/** Caches each sender's latest response, which makes resent requests idempotent. */
export class ResponseCache {
  private readonly latest = new Map<string, CachedResponse>();

  constructor(private readonly clock: Clock) {}

  once<T>({ sender, number }: RequestId, execute: () => T): T {
    const nowMs = this.clock.now();
    const cached = this.latest.get(sender);
    if (cached?.number === number) return cached.response as T;
    if (cached && cached.number > number)
      throw new BackendError(
        'The memory server rejected an out-of-order request: a newer one was already applied.',
        'denied',
      );
    const response = execute();
    // keeps the map in order of last use
    this.latest.delete(sender);
    this.latest.set(sender, { number, response, atMs: nowMs });
    for (const [other, { atMs }] of this.latest) {
      if (atMs + RETENTION_MS > nowMs) break;
      this.latest.delete(other);
    }
    return response;
  }
}
