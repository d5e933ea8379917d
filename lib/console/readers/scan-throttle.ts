/** Throttles repeated paginated scans of the lock server. */
import { pause } from '../../common/time/timeouts.js';
import type { Clock } from '../../common/time/clock.js';

/** A scan for which a viewer waits reads this many pages without delay. */
const BURST_PAGES = 30;
const PAGE_DELAY_MS = 200;
/** The interval between scans, per page of the last scan. */
const INTERVAL_PER_PAGE_MS = 500;
/** The same per millisecond of reading, because a page may take many requests. */
const INTERVAL_PER_BUSY_MS = 10;
const MIN_INTERVAL_MS = 3_000;
const MAX_INTERVAL_MS = 300_000;

/** Spaces out pages and scans. Larger scans run less often. */
export class ScanThrottle {
  /** The minimum time between two scans. */
  intervalMs = MIN_INTERVAL_MS;
  private endedAtMs = -Infinity;

  constructor(private readonly clock: Clock) {}

  /**
   * Reads all pages, a few per second. Without a recent result a viewer is waiting, so the scan pauses only for as long
   * as each page took, which leaves the server at least half of its time.
   *
   * @returns false if the signal aborted the scan
   */
  async scan<T>(pages: AsyncIterable<T>, signal: AbortSignal, onPage: (page: T) => void): Promise<boolean> {
    const { clock } = this;
    let requestedAtMs = clock.now();
    const isAwaited = requestedAtMs - this.endedAtMs > 2 * this.intervalMs;
    let [pageCount, busyMs] = [0, 0];
    for await (const page of pages) {
      const tookMs = clock.now() - requestedAtMs;
      onPage(page);
      // The first page may include the time to connect.
      if (pageCount++ > 0) busyMs += tookMs;
      if (!isAwaited) await pause(clock, PAGE_DELAY_MS, signal);
      else if (pageCount >= BURST_PAGES) await pause(clock, Math.min(tookMs, PAGE_DELAY_MS), signal);
      if (signal.aborted) return false;
      requestedAtMs = clock.now();
    }
    const intervalMs = Math.max(pageCount * INTERVAL_PER_PAGE_MS, busyMs * INTERVAL_PER_BUSY_MS);
    this.intervalMs = Math.min(MAX_INTERVAL_MS, Math.max(MIN_INTERVAL_MS, intervalMs));
    this.endedAtMs = clock.now();
    return true;
  }
}
