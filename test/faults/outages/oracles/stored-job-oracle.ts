import type { JobReason, JobRecord } from 'nestjs-interlock';
import { TICK_MS, timeOf, type JobEvent, type Stamped } from '../jobs/job-event.js';
import type { Report, Violation } from '../report.js';

/** An instance that has reached the server for this long has resent its writes, whose backoff ends at 3 s. */
export const RESEND_MS = 10_000;
/** A longer time between two probes of an instance means that it was paused, or has stalled. */
const MAX_PROBE_GAP_MS = 2_500;
/**
 * A job that allows no overlap waits out each run whose instance is cut off, and so can fall minutes behind. It is catching
 * up while it starts a run at least this often.
 */
export const BACKLOG_GAP_MS = 15_000;
/** A trace continues this long after a tick that is missing. */
const TRACE_TAIL_MS = 15_000;
/** These reports promise that the run still starts. */
const ALERTS: readonly (JobReason | undefined)[] = ['no-handler', 'backlog', 'blocked'];

/** The only attempt at one tick. */
interface Run {
  readonly job: string;
  readonly tickMs: number;
  /** Whether `schedule` has confirmed it. */
  isConfirmed?: true;
  isReported?: true;
  instance?: string;
  /** When its code started and ended. */
  startedMs?: number;
  endedMs?: number;
  /** The time in which its record may have been `running`. */
  openedMs?: number;
  closedMs?: number;
  /** When its record was first known to exist. */
  recordedMs?: number;
  isFlagged?: true;
}

type RunRecord = Pick<JobRecord, 'tick' | 'replica' | 'startedAt' | 'endedAt'>;

/**
 * Checks stored jobs without retries: each tick runs once or is reported, and a `running` record has code behind it.
 * Nobody can tell whether an unreachable instance runs its jobs, so its records are not judged.
 */
export class StoredJobOracle {
  private readonly runs = new Map<string, Map<number, Run>>();
  private readonly latestStarts = new Map<string, { readonly tickMs: number; readonly atMs: number }>();
  /** The periods in which each instance has reached the server. */
  private readonly reachable = new Map<string, { fromMs: number; toMs: number; isOver?: true }[]>();

  /** @param recurring the names of the recurring jobs, of which one has `overlap: 'skip'` */
  constructor(
    private readonly report: Report,
    private readonly recurring: { readonly stored: string; readonly skipping: string },
  ) {}

  observe(event: Stamped<JobEvent>): void {
    const { instance, atMs } = event;
    if (event.type === 'probed') return this.probe(instance, atMs, event.isReachable);
    const { job, tickMs } = event;
    const run = this.runOf(job, tickMs);
    const why = event.type === 'failed' ? `: ${event.outcome}, ${String(event.reason)}` : '';
    this.report.note(job, `${instance} ${event.type} ${timeOf(tickMs)}${why}`);
    if (event.type === 'scheduled') run.isConfirmed = true;
    else if (event.type === 'failed') this.accept(job, tickMs, event.count, event.reason);
    else if (event.type === 'ended') run.endedMs = atMs;
    else this.start(run, instance, atMs);
  }

  /** Counts a failure as reported. It covers `count` consecutive ticks, as when a job has fallen too far behind. */
  accept(job: string, lastTickMs: number, count: number, reason: JobReason | undefined): void {
    if (ALERTS.includes(reason)) return;
    for (let back = 0; back < count; back++) this.runOf(job, lastTickMs - back * TICK_MS).isReported = true;
  }

  /** The jobs whose records may still change. */
  unsettledJobs(nowMs: number): string[] {
    const isUnsettled = (run: Run): boolean => run.tickMs <= nowMs && run.closedMs === undefined;
    const jobs = [...this.runs].flatMap(([job, runs]) => (runs.values().some(isUnsettled) ? job : []));
    return [...new Set([this.recurring.stored, this.recurring.skipping, ...jobs])];
  }

  /** @param sentMs when the history was requested */
  read(job: string, records: readonly RunRecord[], sentMs: number): void {
    const open = new Set<Run>();
    for (const { tick, replica, startedAt, endedAt } of records) {
      if (replica === '') continue;
      const run = this.runOf(job, tick.getTime());
      run.instance ??= replica.split('~')[0]!;
      run.openedMs = startedAt.getTime();
      run.recordedMs ??= Date.now();
      // The outcome of an open record reads `died` as soon as its instance misses its heartbeats.
      if (!endedAt) open.add(run);
    }
    for (const run of this.runs.get(job)?.values() ?? []) {
      // The end of a run may be written long after the time that it states, so only a read shows when that was.
      if (!open.has(run) && (run.recordedMs ?? Infinity) < sentMs) run.closedMs ??= Date.now();
      const probedMs = this.reachable.get(run.instance ?? '')?.at(-1)?.toMs ?? 0;
      if (!open.has(run) || run.isFlagged || !this.isPhantom(run, Math.min(sentMs, probedMs))) continue;
      run.isFlagged = true;
      const code = run.startedMs === undefined ? 'has not started' : 'has ended';
      const detail = `has a running record of ${timeOf(run.tickMs)} on ${run.instance!}, whose code ${code}`;
      this.report.violate('phantom-run', job, detail);
    }
  }

  /** The one-off jobs, and the ticks of a period, that have not run to their end and were not reported. */
  outstanding(fromMs: number, toMs: number): Violation[] {
    const { stored, skipping } = this.recurring;
    const due = [...this.runs.values()].flatMap((runs) =>
      [...runs.values()].filter((run) => run.isConfirmed),
    );
    for (let tickMs = Math.ceil(fromMs / TICK_MS) * TICK_MS; tickMs <= toMs; tickMs += TICK_MS)
      due.push(this.runOf(stored, tickMs), this.runOf(skipping, tickMs));
    return due.flatMap(({ job: subject, tickMs, instance, endedMs, isReported }): Violation | [] => {
      if (endedMs !== undefined || isReported) return [];
      const overlapped = subject === skipping && !instance ? this.runsOpenAt(subject, tickMs) : [];
      if (overlapped.some((run) => !this.isPhantom(run, tickMs))) return [];
      const [phantom] = overlapped;
      const why = phantom
        ? `for a run that ${phantom.instance!} did not have`
        : `taken by ${instance ?? 'no instance'}`;
      const untilMs = this.report.now() - (Date.now() - tickMs) + TRACE_TAIL_MS;
      const detail = `lacks ${timeOf(tickMs)}, ${why}`;
      const latest = this.latestStarts.get(subject);
      const isBacklog =
        latest !== undefined && latest.tickMs <= tickMs && Date.now() - latest.atMs < BACKLOG_GAP_MS;
      return { kind: phantom ? 'false-skip' : 'job-unreported', subject, detail, untilMs, isBacklog };
    });
  }

  private start(run: Run, instance: string, atMs: number): void {
    const { report } = this;
    report.counts.storedRuns++;
    this.latestStarts.set(run.job, { tickMs: run.tickMs, atMs });
    if (run.startedMs !== undefined)
      report.violate(
        'job-repeated',
        run.job,
        `ran ${timeOf(run.tickMs)} on ${run.instance!} and ${instance}`,
      );
    // A record states the time of the poll, which an outage may separate from the start of its code.
    run.openedMs ??= run.tickMs;
    run.recordedMs ??= atMs;
    Object.assign(run, { instance, startedMs: atMs });
  }

  private probe(instance: string, atMs: number, isReachable: boolean): void {
    const periods = this.reachable.getOrInsert(instance, []);
    const last = periods.at(-1);
    if (!isReachable) return void (last && (last.isOver = true));
    if (last && !last.isOver && atMs - last.toMs <= MAX_PROBE_GAP_MS) last.toMs = atMs;
    else periods.push({ fromMs: atMs, toMs: atMs });
  }

  /** Whether an open record had been without code for `RESEND_MS`, in which its instance has reached the server. */
  private isPhantom(run: Run, atMs: number): boolean {
    const { instance = '', openedMs = Infinity, startedMs = Infinity, endedMs = Infinity } = run;
    const sinceMs = atMs - RESEND_MS;
    if (openedMs > sinceMs || (startedMs <= atMs && endedMs > sinceMs)) return false;
    return (this.reachable.get(instance) ?? []).some(({ fromMs, toMs }) => fromMs <= sinceMs && atMs <= toMs);
  }

  private runsOpenAt(job: string, atMs: number): Run[] {
    const runs = [...(this.runs.get(job)?.values() ?? [])];
    return runs.filter(
      ({ openedMs = Infinity, closedMs = Infinity }) => openedMs <= atMs && atMs <= closedMs,
    );
  }

  private runOf(job: string, tickMs: number): Run {
    return this.runs.getOrInsertComputed(job, () => new Map()).getOrInsert(tickMs, { job, tickMs });
  }
}
