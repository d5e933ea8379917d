/** Detects when an open snapshot makes versions of the lock rows accumulate. */

/** The number of writes between samples. */
const SAMPLE_INTERVAL = 256;
const MAX_KEYS = 1_000;

export interface RowAccess {
  /** Returns the page of the row's latest version; undefined if there is no row. */
  pageOf(key: string): Promise<string | undefined>;
  /** Makes index scans find the latest version before older ones. */
  anchor(key: string): Promise<unknown>;
}

/**
 * Samples whether lock rows move between pages. PostgreSQL reuses the space of old versions on the same page unless an
 * open snapshot retains them. Only then is it worth anchoring moved rows and searching for the latest version, which
 * costs the server a fifth more.
 */
export class RowVersionMonitor {
  isMoving = false;
  private writes = 0;
  private readonly pages = new Map<string, string>();

  constructor(private readonly row: RowAccess) {}

  /**
   * Call before each write to a lock row, and await the sample if one is due. Never rejects: the write reports any
   * failure.
   */
  beforeWrite(key: string): Promise<void> | undefined {
    return ++this.writes % SAMPLE_INTERVAL > 0 ? undefined : this.sample(key).catch(() => undefined);
  }

  private async sample(key: string): Promise<void> {
    const page = await this.row.pageOf(key);
    const before = this.pages.get(key);
    if (page === undefined) return;
    if (before !== undefined) this.isMoving = page !== before;
    if (this.pages.size >= MAX_KEYS) this.pages.clear();
    this.pages.set(key, page);
    if (before !== undefined && page !== before) await this.row.anchor(key);
  }
}
