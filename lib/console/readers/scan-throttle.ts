/** Throttles repeated paginated scans of the lock server. */
import { pause } from '../../common/timeouts.js';
import type { Clock } from '../../common/clock.js';

/** The first scan reads this many pages without delay, so that the first viewer sees data quickly. */
const BURST_PAGES = 30;
const PAGE_DELAY_MS = 200;
/** The interval between scans, per page of the last scan. */
const INTERVAL_PER_PAGE_MS = 500;
const MIN_INTERVAL_MS = 3_000;
const MAX_INTERVAL_MS = 300_000;

/** Spaces out pages and scans. Larger scans run less often. */
export class ScanThrottle {
  private pageCount = 0;
  private scanCount = 0;

  constructor(private readonly clock: Clock) {}

  /** The minimum time between two scans. */
  get intervalMs(): number {
    return Math.min(MAX_INTERVAL_MS, Math.max(MIN_INTERVAL_MS, this.pageCount * INTERVAL_PER_PAGE_MS));
  }

  /** Reads all pages, a few per second. Returns false if the signal aborted the scan. */
  async scan<T>(pages: AsyncIterable<T>, signal: AbortSignal, onPage: (page: T) => void): Promise<boolean> {
    let pageCount = 0;
    for await (const page of pages) {
      onPage(page);
      pageCount++;
      if (this.scanCount > 0 || pageCount >= BURST_PAGES) await pause(this.clock, PAGE_DELAY_MS, signal);
      if (signal.aborted) return false;
    }
    this.pageCount = pageCount;
    this.scanCount++;
    return true;
  }
}
