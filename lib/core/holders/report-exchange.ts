/** Writes this service's reports, and reads those of the others. */
import { randomBytes } from 'node:crypto';
import { openReportStore } from '../../storage/reports/open-report-store.js';
import { BackendError } from '../../spi/backend-error.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import type { ReportStore, StoredReport } from '../../spi/report-store.js';
import { asciiJson } from '../../storage/sql/statements.js';
import type { Clock } from '../../common/time/clock.js';
import { outcomeOf, type Failure, type Outcome } from '../backend-calls/outcome.js';

/** Details are not worth a longer delay of an inspection, an eviction or a log line. */
const TIMEOUT_MS = 1_000;
const MAX_REPORTS = 1_000;
/** Fewer refusals in a row may be part of a failover. */
const REFUSALS_BEFORE_WARNING = 3;

export type TopicName = 'holders' | 'wanted' | 'contention' | 'evictions' | 'timeouts' | 'queue-rules';

export interface Received<T> {
  readonly body: T;
  /** When it was written, on this process's clock. */
  readonly atMs: number;
}

/** No method rejects: locks work without reports. */
export class ReportExchange {
  private readonly id = randomBytes(12).toString('hex');
  private readonly lastWrites = new Map<TopicName, Promise<unknown>>();
  private store: ReportStore | undefined;
  private refusals = 0;
  private hasWarned = false;

  constructor(
    private readonly backend: Pick<LockBackend, 'link' | 'reports'>,
    readonly clock: Clock,
    private readonly prefix: string,
    private readonly isRunning: () => boolean = () => true,
    private readonly warn?: (message: string) => void,
  ) {}

  get isAvailable(): boolean {
    return this.isRunning() && (this.backend.reports !== undefined || this.backend.link !== undefined);
  }

  /**
   * Resolves with false if the server did not confirm. Waits for the topic's previous write, which could otherwise
   * overwrite this one or make its compare-and-set fail.
   */
  async write(topic: TopicName, body: unknown, ttlMs: number): Promise<boolean> {
    const text = asciiJson(JSON.stringify({ ttlMs, body }));
    const previous = this.lastWrites.get(topic);
    const writing = this.send(async (store) => {
      await previous;
      await store.write(`${this.prefix}~${topic}`, this.id, text, ttlMs);
    });
    // The stack of a failure refers to `previous`, so keeping the outcome would keep every write of an outage.
    this.lastWrites.set(
      topic,
      writing.then(() => undefined),
    );
    const outcome = await writing;
    if (outcome.ok) this.refusals = 0;
    else this.onWriteFailure(outcome);
    return outcome.ok;
  }

  /** Returns the reports of the other services, or undefined if the request failed. */
  async read<T>(topic: TopicName, parse: (body: unknown) => T): Promise<Received<T>[] | undefined> {
    const outcome = await this.send(async (store) => {
      const reports = await store.read(`${this.prefix}~${topic}`, MAX_REPORTS);
      const nowMs = this.clock.now();
      return reports.filter(({ id }) => id !== this.id).flatMap((report) => received(report, nowMs, parse));
    });
    return outcome.ok ? (outcome.value ?? []) : undefined;
  }

  private send<T>(request: (store: ReportStore) => Promise<T>): Promise<Outcome<T | undefined>> {
    if (!this.isAvailable) return Promise.resolve({ ok: true, value: undefined });
    return outcomeOf(this.clock, TIMEOUT_MS, async () => {
      this.store ??= openReportStore(this.backend);
      return this.store && request(this.store);
    });
  }

  /** An outage is logged elsewhere. */
  private onWriteFailure({ certainty, error }: Failure): void {
    const code = error instanceof BackendError ? error.code : undefined;
    if (this.hasWarned || !this.isRunning() || certainty === 'unknown' || code === 'BACKEND_UNREACHABLE')
      return;
    if (++this.refusals < REFUSALS_BEFORE_WARNING && code !== 'SQL_TABLES_MISSING') return;
    this.hasWarned = true;
    this.warn?.(
      `Other instances cannot see who holds and awaits this instance's locks, because its reports are refused. Locks are unaffected. ${error.message}`,
    );
  }
}

function received<T>(
  { text, expiresInMs }: StoredReport,
  nowMs: number,
  parse: (body: unknown) => T,
): Received<T>[] {
  try {
    const { ttlMs, body } = JSON.parse(text) as { readonly ttlMs: unknown; readonly body: unknown };
    if (typeof ttlMs !== 'number') return [];
    return [{ body: parse(body), atMs: nowMs - Math.max(0, ttlMs - expiresInMs) }];
  } catch {
    // One unreadable report must not hide the others.
    return [];
  }
}

/** The last reports of one topic. Concurrent readers share a request. */
export class ReportCache<T> {
  reports: readonly Received<T>[] = [];
  private readAtMs = -Infinity;
  private reading: Promise<void> | undefined;

  constructor(
    private readonly exchange: ReportExchange,
    private readonly topic: TopicName,
    private readonly parse: (body: unknown) => T,
  ) {}

  /** Reads again unless a request began less than `maxAgeMs` ago. After a failure, the old reports remain. */
  async refresh(maxAgeMs: number): Promise<void> {
    if (maxAgeMs === Infinity || this.exchange.clock.now() - this.readAtMs < maxAgeMs) return this.reading;
    // The request in flight began too early.
    if (this.reading) await this.reading;
    return (this.reading ??= this.read());
  }

  private async read(): Promise<void> {
    this.readAtMs = this.exchange.clock.now();
    this.reports = (await this.exchange.read(this.topic, this.parse)) ?? this.reports;
    this.reading = undefined;
  }
}
