/** Calls the `cached` option of single flights. */
import type { Clock } from '../../common/time/clock.js';
import { LockUnavailableError, quote } from '../../common/errors/errors.js';
import { settledWithin } from '../../common/time/timeouts.js';

/** The result of a read that has outlasted its caller's wait. */
export const NO_RESPONSE = Symbol('no response');

interface Read {
  readonly cached: () => unknown;
  readonly signal: AbortSignal | undefined;
  readonly result: Promise<unknown>;
}

/** Only simultaneous calls share a read. A later one could get a value that it has just replaced, or a read that hangs. */
export class CacheReads {
  /** The reads that have just started. */
  private readonly reads = new Map<string, Read>();

  read(key: string, cached: () => unknown, signal: AbortSignal | undefined): Promise<unknown> {
    const readAlone = async (): Promise<unknown> => cached();
    const shared = this.reads.get(key);
    if (shared)
      return shared.result.catch((error: unknown) => {
        // Another caller's function may have failed for a reason of that caller, such as its signal or its timeout.
        const appliesToCaller = shared.cached === cached && !shared.signal?.aborted;
        if (appliesToCaller || signal?.aborted) throw error;
        return readAlone();
      });
    if (this.reads.size === 0) void Promise.resolve().then(() => this.reads.clear());
    const result = readAlone();
    this.reads.set(key, { cached, signal, result });
    return result;
  }
}

/** Settles like the read, or resolves with {@link NO_RESPONSE} after `limitMs`. */
export async function readWithin(clock: Clock, limitMs: number, read: Promise<unknown>): Promise<unknown> {
  return limitMs === Infinity || (await settledWithin(clock, limitMs, read)) ? read : NO_RESPONSE;
}

export function cacheTimeoutError(key: string): LockUnavailableError {
  return new LockUnavailableError(
    `cached of ${quote(key)} did not respond within wait; check the cache, and give its client a timeout.`,
    { key },
  );
}
