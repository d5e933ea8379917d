import type { JobRecord } from 'nestjs-interlock';
import { BoundedMap } from '../bounded-map.js';
import { TICK_MS, timeOf, type JobFailure } from '../jobs/job-event.js';
import type { Report, Violation } from '../report.js';

/** A new leader skips, without a report, the ticks between two terms if none has waited longer than this. */
const HANDOFF_MS = 20_000;
/** A trace continues this long after the ticks have resumed, to show their reports. */
const TRACE_TAIL_MS = 25_000;

export interface TickRun {
  readonly instance: string;
  /** The scheduled time. */
  readonly tickMs: number;
  /** The term of a `@LeaderOnly` run. */
  readonly term?: bigint;
}

/** Checks that each tick of one job runs once or is reported, and that a recorded run is not reported as missed. */
export class TickOracle {
  private readonly runs = new BoundedMap<TickRun & { readonly atMs: number }>();
  private readonly reported = new BoundedMap<true>();
  private readonly records = new BoundedMap<string>();
  /** When the history first showed that an instance had started each tick. */
  private readonly confirmedMs = new BoundedMap<number>();
  /** The number of ticks that each failure covers, by its latest tick. */
  private readonly failures = new BoundedMap<number>();

  constructor(
    private readonly report: Report,
    private readonly job: string,
  ) {}

  run(run: TickRun): void {
    const { instance, tickMs, term } = run;
    this.report.note(
      this.job,
      `${instance} runs the tick of ${timeOf(tickMs)}${term === undefined ? '' : ` in term ${term}`}`,
    );
    const earlier = this.runs.get(String(tickMs));
    if (earlier)
      this.report.violate(
        'tick-repeated',
        this.job,
        `ran ${timeOf(tickMs)} on ${earlier.instance} and ${instance}`,
      );
    this.runs.set(String(tickMs), { ...run, atMs: this.report.now() });
  }

  /** Records a call of `@OnJobFailed`. A tick may be reported as missed, and then run late. */
  fail({ tickMs, count, outcome, reason, recordedMs }: Omit<JobFailure, 'job'>): void {
    const { report, job } = this;
    report.note(job, `${count} ticks up to ${timeOf(tickMs)} are reported: ${outcome}, ${String(reason)}`);
    const run = this.runs.get(String(tickMs));
    if (outcome === 'missed' && run && (this.confirmedMs.get(String(tickMs)) ?? Infinity) < recordedMs)
      report.violate(
        'false-miss',
        job,
        `reported ${timeOf(tickMs)}, which ${run.instance} has run and recorded`,
      );
    this.accept(tickMs, count);
  }

  /** Counts `count` ticks up to `lastTickMs` as reported. It is idempotent. */
  accept(lastTickMs: number, count: number): void {
    if (this.failures.get(String(lastTickMs)) === count) return;
    this.failures.set(String(lastTickMs), count);
    this.reported.set(String(lastTickMs), true);
    // The missed ticks of one record need not be consecutive.
    for (let left = count - 1, tickMs = lastTickMs - TICK_MS; left > 0; tickMs -= TICK_MS) {
      if (this.isAccountedFor(tickMs)) continue;
      this.reported.set(String(tickMs), true);
      left--;
    }
  }

  /** Takes a warning about the job. */
  warn(line: string): void {
    this.report.note(this.job, `warning: ${line}`);
  }

  /** Takes a record of the job's history. A superseded tick needs no report. */
  read({ tick, outcome, reason }: Pick<JobRecord, 'tick' | 'outcome' | 'reason'>, atMs: number): void {
    const key = String(tick.getTime());
    if ((outcome === 'running' || outcome === 'done') && !this.confirmedMs.has(key))
      this.confirmedMs.set(key, atMs);
    this.records.set(key, `${outcome}, ${reason ?? 'no reason'}`);
    if (reason === 'superseded') this.reported.set(key, true);
  }

  /** The ticks of a period that have neither run nor been reported. */
  outstanding(fromMs: number, toMs: number): Violation[] {
    const missing: number[] = [];
    for (let tickMs = Math.ceil(fromMs / TICK_MS) * TICK_MS; tickMs <= toMs; tickMs += TICK_MS) {
      if (!this.isAccountedFor(tickMs) && !this.isSuperseded(tickMs)) missing.push(tickMs);
    }
    if (missing[0] === undefined) return [];
    const { before, after } = this.runsAround(missing[0]);
    const ticks = missing.map(
      (tickMs) => `${timeOf(tickMs)} (${this.records.get(String(tickMs)) ?? 'no record seen'})`,
    );
    const detail = `lacks ${ticks.join(', ')}, after a run on ${before?.instance ?? 'no instance'}`;
    return [
      { kind: 'tick-unreported', subject: this.job, detail, untilMs: after && after.atMs + TRACE_TAIL_MS },
    ];
  }

  private isAccountedFor(tickMs: number): boolean {
    return this.runs.has(String(tickMs)) || this.reported.has(String(tickMs));
  }

  /** Whether a new leader has soon run a later tick. The history may drop such a record before it is read. */
  private isSuperseded(tickMs: number): boolean {
    const { before, after } = this.runsAround(tickMs);
    return after?.term !== undefined && after.term !== before?.term && after.tickMs - tickMs <= HANDOFF_MS;
  }

  private runsAround(tickMs: number) {
    const runs = [...this.runs.values()].sort((a, b) => a.tickMs - b.tickMs);
    return {
      before: runs.findLast((run) => run.tickMs < tickMs),
      after: runs.find((run) => run.tickMs > tickMs),
    };
  }
}
