/** Incrementally deletes the rows of locks that are no longer used, and of expired markers. */
import { settledWithin } from '../../../common/time/timeouts.js';
import type { ReportStore } from '../../../spi/report-store.js';
import type { SqlSession } from './sql-session.js';

/** A sweep then checks about 500 rows, so one round through a million rows takes 500,000 grants. */
const GRANTS_PER_SWEEP = 250;
/** Keys are scanned faster than grants can create them, including the grants made during the previous sweep. */
const KEYS_PER_GRANT = 2;
const MAX_PAGE_SIZE = 2_000;
const STOP_TIMEOUT_MS = 1_000;
/** The report that holds the last key swept, as JSON. No prefix starts with `~`. */
const CURSOR = { topic: '~sweep-1', id: 'cursor', ttlMs: 365 * 86_400_000 };

/**
 * Sweeps one page of keys per fixed number of grants, so it needs neither a timer nor an index on a hot column.
 *
 * A process may exit after a few grants. The counter therefore starts at random, which gives short-lived processes the
 * same average sweep rate. If the table has more than one page, all processes advance one stored cursor, so the scan
 * continues across restarts. The cursor is only a hint: a stale write makes them scan some pages again.
 */
export class Sweeper {
  private grants = Math.floor(Math.random() * GRANTS_PER_SWEEP);
  private hasSeveralPages = false;
  /** This process's own cursor, while it cannot store one, as without privileges on the table of reports. */
  private unstored: string | undefined;
  private sweeping: Promise<unknown> | undefined;

  constructor(
    private readonly session: Pick<SqlSession, 'execute' | 'clock'>,
    private readonly reports: ReportStore,
  ) {}

  granted(key: string): void {
    if (++this.grants < GRANTS_PER_SWEEP || this.sweeping) return;
    const limit = Math.min(MAX_PAGE_SIZE, this.grants * KEYS_PER_GRANT);
    this.grants = 0;
    this.sweeping = this.sweep(key, limit)
      // The next sweep makes up for a failed one.
      .catch(() => undefined)
      .finally(() => (this.sweeping = undefined));
  }

  /** Waits briefly for a sweep in flight, which may be the only one of this process. Never rejects. */
  finish(): Promise<unknown> | undefined {
    return this.sweeping && settledWithin(this.session.clock, STOP_TIMEOUT_MS, this.sweeping);
  }

  private async sweep(key: string, limit: number): Promise<void> {
    this.hasSeveralPages ||= (await this.sweepPage('', limit)) !== '';
    if (!this.hasSeveralPages) return;
    const after = this.unstored ?? (await this.storedCursor().catch(() => undefined)) ?? randomPrefix(key);
    this.unstored = await this.sweepPage(after, limit);
    if (after === '' && this.unstored === '') this.hasSeveralPages = false;
    await this.reports.write(CURSOR.topic, CURSOR.id, JSON.stringify(this.unstored), CURSOR.ttlMs);
    this.unstored = undefined;
  }

  /** Resolves with the last key of the page, or with '' at the end of the table. */
  private async sweepPage(after: string, limit: number): Promise<string> {
    const [last = ''] = await this.session.execute({ verb: 'sweep', after, limit });
    return last;
  }

  private async storedCursor(): Promise<string | undefined> {
    const [report] = await this.reports.read(CURSOR.topic, 1);
    return report && String(JSON.parse(report.text));
  }
}

/** A start near one of the process's own keys, where its unused rows are: a prefix sorts before similar keys. */
function randomPrefix(key: string): string {
  return key.slice(0, Math.floor(Math.random() * key.length));
}
