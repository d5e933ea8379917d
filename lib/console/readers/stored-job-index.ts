/** Keeps the facts of all stored jobs, for true totals and for search. */
import { chunksOf } from '../../common/collections/chunks.js';
import type { Clock } from '../../common/time/clock.js';
import type { JobLogClient } from '../../jobs/records/job-log-client.js';
import type { CronTicks } from '../../jobs/schedule/cron-ticks.js';
import type { ScheduleClient } from '../../jobs/stored/schedule-client.js';
import { isStoredName } from '../../jobs/stored/schedule-options.js';
import type { ScheduleRow } from '../../jobs/stored/schedule-store.js';
import { STORED_JOB_STATES } from '../../jobs/stored/stored-job.js';
import { factsOf, type JobFacts, type JobSource } from './job-health.js';
import { ScanThrottle } from './scan-throttle.js';

/** Bounds memory, and the time for which a poll blocks the event loop. */
const MAX_JOBS = 100_000;
const NAMES_PER_PAGE = 1_000;
const ROWS_PER_READ = 250;
/** Allows for the duration of a scan and the time between polls. */
const AGE_MARGIN_MS = 15_000;
/** The rows may be older than the heartbeats, so a crash counts only once a worker has recorded it. */
const ALL_LIVE = { hasInstance: true, isLive: () => true };

export interface IndexedJob {
  readonly version: string;
  readonly facts: JobFacts;
  /** The server time at which the version was last seen. */
  seenMs: number;
  /** The number of the scan during which that was. */
  scan: number;
}

/** Scans the names and versions of the rows, and reads only those that have changed. */
export class StoredJobIndex {
  private readonly entries = new Map<string, IndexedJob>();
  private readonly throttle: ScanThrottle;
  private scans = 0;
  private lastScan:
    | { readonly startMs: number; readonly endMs: number; readonly serverMs: number }
    | undefined;

  /** @param isSupported whether the backend keeps job records */
  constructor(
    private readonly client: ScheduleClient,
    private readonly logs: JobLogClient,
    private readonly times: CronTicks,
    private readonly clock: Clock,
    private readonly isSupported: () => boolean,
  ) {
    this.throttle = new ScanThrottle(clock);
  }

  get jobs(): Iterable<IndexedJob> {
    return this.entries.values();
  }

  get problem(): string | undefined {
    return this.entries.size >= MAX_JOBS
      ? `Only the first ${MAX_JOBS} stored jobs are monitored.`
      : undefined;
  }

  get isDue(): boolean {
    return (
      this.isSupported() &&
      this.clock.now() - (this.lastScan?.startMs ?? -Infinity) >= this.throttle.intervalMs
    );
  }

  /** Also true when a viewer returns after a long time. */
  get isCounting(): boolean {
    const ageMs = this.clock.now() - (this.lastScan?.endMs ?? -Infinity);
    return this.isSupported() && ageMs > 2 * this.throttle.intervalMs + AGE_MARGIN_MS;
  }

  get countedMs(): number | undefined {
    return this.entries.size > 0 ? this.lastScan?.serverMs : undefined;
  }

  async refresh(signal: AbortSignal): Promise<void> {
    const startMs = this.clock.now();
    const scan = ++this.scans;
    await this.logs.readInstances();
    const serverMs = Math.round(this.logs.nowMs);
    if (this.logs.changes.hasStoredJobs && !(await this.throttle.scan(this.pages(), signal, () => undefined)))
      return;
    for (const [name, entry] of this.entries) if (entry.scan < scan) this.entries.delete(name);
    this.lastScan = { startMs, endMs: this.clock.now(), serverMs };
  }

  /** Reads jobs from the server, and updates their entries. Those that do not exist are left out. */
  async read(names: readonly string[]): Promise<ReadonlyMap<string, JobSource>> {
    const sources = new Map<string, JobSource>();
    const valid = names.filter(isStoredName);
    if (valid.length === 0 || !this.logs.changes.hasStoredJobs) return sources;
    const { rows, nowMs } = await this.client.ask('read the stored jobs', (store) => store.read(valid));
    for (const row of rows) sources.set(row.name, this.add(row, nowMs));
    for (const name of valid) if (!sources.has(name)) this.entries.delete(name);
    return sources;
  }

  private add(row: ScheduleRow, seenMs: number): JobSource {
    const { entries } = this;
    const stored = this.client.jobOf(row);
    // copies, because a slice of the response would keep all its text in memory
    const [name, version] = structuredClone([row.name, row.version] as const);
    const source = { name, state: stored.history, stored };
    if (entries.size < MAX_JOBS || entries.has(name))
      entries.set(name, { version, facts: factsOf(source, ALL_LIVE, this.times), seenMs, scan: this.scans });
    return source;
  }

  /** Yields after each page of names. */
  private async *pages(): AsyncGenerator<undefined> {
    let after: string | undefined;
    let count = 0;
    do {
      const filter = {
        prefix: '',
        handler: undefined,
        states: STORED_JOB_STATES,
        after,
        limit: NAMES_PER_PAGE,
      };
      const seenMs = this.logs.nowMs;
      const { rows, next } = await this.client.ask('list the stored jobs', (store) =>
        store.list({ ...filter, omitsText: true }),
      );
      const changed: string[] = [];
      for (const { name, version } of rows) {
        const entry = this.entries.get(name);
        if (entry?.version === version) Object.assign(entry, { seenMs, scan: this.scans });
        else changed.push(name);
      }
      for (const names of chunksOf(changed, ROWS_PER_READ)) await this.read(names);
      count += rows.length;
      after = next;
      yield;
    } while (after !== undefined && count < MAX_JOBS);
  }
}
