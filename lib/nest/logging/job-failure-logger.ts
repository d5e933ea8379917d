import type { Clock } from '../../common/time/clock.js';
import type { LockEvent } from '../../core/telemetry/events.js';
import { BurstLogger } from './burst-logger.js';
import type { LogSink } from './log-sink.js';

type JobFailure = Extract<LockEvent, { type: 'job-failed' }>;

/** The outcomes whose codes are not plain words. */
const OUTCOME_TEXTS: Readonly<Record<string, string>> = { 'timed-out': 'timed out', died: 'crashed' };

/** Logs the final failures of jobs. Each reason has its own limit, so that a burst hides no other kind of failure. */
export class JobFailureLogger {
  private readonly bursts = new Map<string, BurstLogger>();

  constructor(
    private readonly clock: Clock,
    private readonly logger: Pick<LogSink, 'warn'>,
  ) {}

  add(failure: JobFailure): void {
    const { job, handler = job, outcome, cause, reason = outcome } = failure;
    // the error has been logged where it was thrown
    if (cause === 'cron' && outcome === 'failed' && reason !== 'interrupted' && reason !== 'shards-lost')
      return;
    const burst =
      this.bursts.get(reason) ??
      new BurstLogger(this.clock, (count, names, kind) =>
        this.logger.warn(
          `${count} more job runs were reported as ${textOf(kind)}; each has a job-failed event and an @OnJobFailed call with the reason. Their jobs are ${names}.`,
        ),
      );
    this.bursts.set(reason, burst);
    burst.add({ source: handler, name: job, kind: outcome }, () =>
      this.logger.warn(`The job ${describe(failure)}: ${failure.error}`),
    );
  }

  close(): void {
    for (const burst of this.bursts.values()) burst.flush();
  }
}

function describe({ job, run, outcome, reason, attempt }: JobFailure): string {
  if (reason === 'blocked') return `${job} is blocked`;
  if (reason === 'backlog') return `${job} is overdue`;
  if (reason === 'data-lost') return `${run} was due and may not have run`;
  if (outcome === 'missed') return `${run} was due but did not run`;
  return `${job} did not succeed (${textOf(outcome)}, attempt ${attempt})`;
}

function textOf(outcome: string): string {
  return OUTCOME_TEXTS[outcome] ?? outcome;
}
