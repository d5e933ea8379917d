import type { JobService } from 'nestjs-interlock';
import { StoredJobOracle } from '../oracles/stored-job-oracle.js';
import { TickOracle } from '../oracles/tick-oracle.js';
import type { Report, Violation } from '../report.js';
import { jobNamesOf, type JobEvent, type Stamped } from './job-event.js';

/** The history keeps 20 runs and 10 failures of a job, and a burst of late ticks can replace them at any time. */
export const HISTORY_INTERVAL_MS = 1_000;
const HISTORY = { limit: 100 };

/** Passes the events, warnings and histories of one team's jobs to their oracles. */
export class TeamOracle {
  private readonly ticks: ReadonlyMap<string, TickOracle>;
  private readonly stored: StoredJobOracle;
  private isReading = false;

  /** @param mayLoseReports whether instances crash. A failure then counts as reported if the history has it. */
  constructor(
    private readonly report: Report,
    team: string,
    private readonly mayLoseReports = false,
  ) {
    const names = jobNamesOf(team);
    this.ticks = new Map([names.once, names.led].map((job) => [job, new TickOracle(report, job)]));
    this.stored = new StoredJobOracle(report, names);
  }

  observe(event: Stamped<JobEvent>): void {
    const oracle = 'job' in event ? this.ticks.get(event.job) : undefined;
    if (!oracle) return this.stored.observe(event);
    if (event.type === 'failed') oracle.fail(event);
    if (event.type !== 'started') return;
    const { instance, tickMs, term } = event;
    this.report.counts.ticks++;
    oracle.run({ instance, tickMs, ...(term && { term: BigInt(term) }) });
  }

  warn(line: string): void {
    for (const [job, oracle] of this.ticks) if (line.startsWith(`${job} `)) oracle.warn(line);
  }

  /** Does nothing while an earlier read is in flight. */
  async readHistories(jobs: JobService): Promise<void> {
    if (this.isReading) return;
    this.isReading = true;
    const sentMs = Date.now();
    const reads = [...this.ticks.keys(), ...this.stored.unsettledJobs(sentMs)].map(async (job) => {
      const records = await jobs.runs(job, HISTORY);
      const oracle = this.ticks.get(job);
      if (oracle) for (const record of records) oracle.read(record, Date.now());
      else this.stored.read(job, records, sentMs);
      if (!this.mayLoseReports) return;
      for (const { tick, outcome, reason, endedAt, missedTicks = 1 } of records) {
        if (!endedAt || outcome === 'done' || outcome === 'skipped') continue;
        if (oracle) oracle.accept(tick.getTime(), missedTicks);
        else this.stored.accept(job, tick.getTime(), missedTicks, reason);
      }
    });
    await Promise.allSettled(reads);
    this.isReading = false;
    await Promise.all(reads);
  }

  /** @param fromMs the start of the period in which the ticks were due */
  outstanding(fromMs: number, toMs: number): Violation[] {
    return [...this.ticks.values(), this.stored].flatMap((oracle) => oracle.outstanding(fromMs, toMs));
  }
}
