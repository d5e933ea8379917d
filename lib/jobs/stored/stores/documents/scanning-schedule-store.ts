import type { Clock } from '../../../../common/time/clock.js';
import { afterPartialWrite } from '../../../../storage/documents/partial-write.js';
import { BackendError, isDenied } from '../../../../spi/backend-error.js';
import type { DocumentCollection } from '../../../../spi/document-link.js';
import { requestExpired } from '../../../../storage/deadlines/deadline.js';
import type {
  DueRows,
  ScheduleChange,
  ScheduleFilter,
  SchedulePage,
  ScheduleRow,
  ScheduleRows,
  ScheduleStore,
} from '../../schedule-store.js';
import { byDueTime, byName } from '../row-order.js';
import { ScheduleDocuments, type StoredRows } from './schedule-documents.js';

/** Per key prefix. Concurrent batches count the rows independently, so together they can exceed it. */
export const MAX_SCANNED_ROWS = 1_000;
/** Bounds the delay of a change whose writer did not replace the marker, as after a crash. */
export const MAX_SCAN_AGE_MS = 30_000;

interface Scan {
  readonly markerVersion: string | undefined;
  readonly startedAtMs: number;
  readonly rows: Promise<readonly ScheduleRow[]>;
}

/**
 * Stores schedules on a document server without indexes, such as ZooKeeper or etcd, and searches them in the client.
 * Each write then replaces a marker document, named by the prefix alone, so an idle poll reads only that.
 */
export class ScanningScheduleStore implements ScheduleStore {
  private readonly documents: ScheduleDocuments;
  private lastScan: Scan | undefined;

  constructor(
    private readonly collection: DocumentCollection,
    private readonly prefix: string,
    private readonly clock: Clock,
  ) {
    this.documents = new ScheduleDocuments(collection, prefix);
  }

  async read(names: readonly string[]): Promise<ScheduleRows> {
    const { nowMs, stored } = await this.documents.read(names);
    return { nowMs, rows: rowsOf(stored) };
  }

  async write(changes: readonly ScheduleChange[], notAfterMs = Infinity): Promise<readonly boolean[]> {
    const { nowMs, stored } = await this.documents.read(changes.map(({ name }) => name));
    // These servers have no condition on their time, so only its version protects a write that follows a timely read.
    if (nowMs > notAfterMs) throw requestExpired();
    const excess = await this.excessOf(changes, stored);
    const outcomes = await Promise.allSettled(
      changes.map(async (change) => !excess.includes(change) && this.apply(change, stored)),
    );
    const results = outcomes.map((outcome) => outcome.status === 'fulfilled' && outcome.value);
    const errors = outcomes.flatMap((outcome): unknown[] =>
      outcome.status === 'rejected' ? [outcome.reason] : [],
    );
    const mayHaveChanged = results.includes(true) || !errors.every(isDenied);
    // A conflict shows that the scan is outdated too.
    this.lastScan = undefined;
    if (mayHaveChanged) await this.replaceMarker();
    if (errors.length > 0) throw mayHaveChanged ? afterPartialWrite(errors[0]) : errors[0];
    return results;
  }

  async due(handler: string, limit: number, offset: number): Promise<DueRows> {
    const { nowMs, rows } = await this.poll();
    const own = rows.filter((row) => row.handler === handler);
    return {
      nowMs,
      rows: own.filter(({ dueMs = Infinity }) => dueMs <= nowMs).slice(offset, offset + limit),
      nextMs: own.find(({ dueMs = 0 }) => dueMs > nowMs)?.dueMs,
    };
  }

  async overdue(exceptHandlers: readonly string[], ageMs: number, limit: number): Promise<ScheduleRows> {
    const { nowMs, rows } = await this.poll();
    const late = rows.filter(
      ({ handler, dueMs = 0 }) => dueMs > 0 && dueMs <= nowMs - ageMs && !exceptHandlers.includes(handler),
    );
    return { nowMs, rows: late.slice(0, limit) };
  }

  async list(filter: ScheduleFilter): Promise<SchedulePage> {
    const { prefix, handler, states, after = '', limit, omitsText } = filter;
    const isInRange = (name: string): boolean =>
      name.startsWith(prefix) && byName({ name }, { name: after }) > 0;
    const found = omitsText
      ? await this.poll()
      : await this.read((await this.documents.names()).filter(isInRange));
    const matches = found.rows.filter(
      (row) => isInRange(row.name) && states.includes(row.state) && row.handler === (handler ?? row.handler),
    );
    const rows = matches.sort(byName).slice(0, limit);
    return { rows, next: matches.length > limit ? rows.at(-1)?.name : undefined };
  }

  private async apply({ name, expected, row }: ScheduleChange, stored: StoredRows): Promise<boolean> {
    const current = stored.get(name);
    if (current?.value.version === row?.version) return true;
    if (current?.value.version !== expected) return false;
    if (await this.documents.compareAndSet(name, current?.version, row)) return true;
    // The conflict may be an earlier request with the same change.
    return (await this.read([name])).rows[0]?.version === row?.version;
  }

  /**
   * Returns the creations beyond the limit. In a batch with other changes they count as conflicts, so that those are
   * applied, and their callers get the error when they try again.
   *
   * @throws BackendError if the batch has no other changes
   */
  private async excessOf(changes: readonly ScheduleChange[], stored: StoredRows): Promise<ScheduleChange[]> {
    const added = changes.filter(
      ({ name, expected, row }) => row && expected === undefined && !stored.has(name),
    );
    if (added.length === 0) return [];
    const excess = added.slice(Math.max(0, MAX_SCANNED_ROWS - (await this.documents.names()).length));
    if (excess.length < changes.length) return excess;
    throw new BackendError(
      `this server has no index by due time, so it holds at most ${MAX_SCANNED_ROWS} stored jobs per prefix. Remove some, or use Redis, PostgreSQL, MySQL or MongoDB.`,
      'denied',
    );
  }

  /** Returns all rows, in the order of their due times. */
  private async poll(): Promise<ScheduleRows> {
    const { nowMs, documents } = await this.collection.read([{ name: this.prefix }]);
    const markerVersion = documents[0]?.version;
    const startedAtMs = this.clock.now();
    let scan = this.lastScan;
    if (!scan || scan.markerVersion !== markerVersion || startedAtMs - scan.startedAtMs >= MAX_SCAN_AGE_MS)
      scan = this.lastScan = { markerVersion, startedAtMs, rows: this.scan() };
    try {
      return { nowMs: Math.floor(nowMs), rows: await scan.rows };
    } catch (error) {
      if (this.lastScan === scan) this.lastScan = undefined;
      throw error;
    }
  }

  private async scan(): Promise<readonly ScheduleRow[]> {
    const { stored } = await this.documents.read(await this.documents.names());
    return rowsOf(stored).sort(byDueTime);
  }

  /** Never rejects: the rows are written, and scans expire. A conflict is a later replacement, which serves as well. */
  private async replaceMarker(): Promise<void> {
    const { collection, prefix } = this;
    await collection
      .read([{ name: prefix }])
      .then(({ documents }) => collection.compareAndSet(prefix, documents[0]?.version, '1'))
      .catch(() => undefined);
  }
}

function rowsOf(stored: StoredRows): ScheduleRow[] {
  return [...stored.values()].map(({ value }) => value);
}
