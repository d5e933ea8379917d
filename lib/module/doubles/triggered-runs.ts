/** Runs the jobs that a test triggers under pass-through locks, where no supervisor or worker would start them. */
import type { RunnableJob } from '../../jobs/definitions/job-definition.js';
import type { RunRequest } from '../../jobs/definitions/run-request.js';
import type { JobRuntime } from '../../jobs/job-runtime.js';
import type { JobRecord, JobRunDetails } from '../../jobs/records/job-views.js';
import {
  isFinalFailure,
  type RunEnding,
  type RunSink,
  type StartedRun,
} from '../../jobs/records/run-journal.js';
import { firstAttemptId, nextAttempt, runId } from '../../jobs/records/state/run-id.js';
import { wallNowMs } from '../../jobs/wall-clock.js';

/** Elapses only during shutdown, which advances the clock of pass-through locks. */
const LISTENER_LIMIT_MS = 2_000;

/** A job of any kind, ready to be called. */
export interface TriggeredJob {
  readonly job: RunnableJob;
  readonly call: () => Promise<unknown>;
  /** The handler and data of a stored job, for its alert. */
  readonly stored?: Pick<JobRecord, 'handler' | 'data'>;
}

/** Takes each run through the real pipeline, and keeps its record in memory. */
export class TriggeredRuns {
  /** Oldest first. */
  private readonly records = new Map<string, JobRunDetails>();
  private lastTickMs = 0;

  constructor(private readonly runtime: JobRuntime) {}

  /** Newest first. */
  of(job: string): readonly JobRunDetails[] {
    return [...this.records.values()].filter((record) => record.job === job).reverse();
  }

  find(id: string): JobRunDetails | undefined {
    return this.records.get(id);
  }

  /** Each request gets its own tick, because a test triggers faster than a double click. */
  request(job: string, by: string | undefined): RunRequest {
    const tickMs = (this.lastTickMs = Math.max(wallNowMs(), this.lastTickMs + 1));
    const id = runId(job, tickMs, 1, 'manual');
    return { id, tickMs, cause: 'manual', attempt: 1, ...(by !== undefined && { by }) };
  }

  /** The next attempt after a run that has not succeeded; undefined if there is nothing to repeat. */
  repetitionOf({ id, job }: JobRecord, by: string | undefined): RunRequest | undefined {
    const last = this.of(job).find((record) => firstAttemptId(record.id) === firstAttemptId(id));
    if (!last || last.outcome === 'done') return undefined;
    const next = nextAttempt({ id, tickMs: last.tick.getTime(), cause: last.cause, attempt: last.attempt });
    return { ...next, cause: 'manual', ...(by !== undefined && { by }) };
  }

  /** Resolves when the run, its retries and its failure listeners have ended. Skips the backoff. Never rejects. */
  async run(triggered: TriggeredJob, first: RunRequest): Promise<void> {
    let order = first;
    while (await this.attempt(triggered, order)) order = nextAttempt(order);
  }

  /** Resolves with whether a retry follows. */
  private async attempt({ job, call, stored }: TriggeredJob, order: RunRequest): Promise<boolean> {
    const { runtime, records } = this;
    let isRetried = false;
    const sink: RunSink<RunnableJob> = {
      isRecorded: true,
      end: (_job, started, ending, lines) => {
        const record = this.recordOf(job.name, started, ending);
        const log = lines.map(([, atMs, message]) => ({ at: new Date(atMs), message }));
        records.set(record.id, { ...record, log, droppedLines: lines[0]?.[0] ?? 0 });
        isRetried = ending.retryInMs !== undefined && !runtime.context.shutdown.closing.aborted;
        if (isFinalFailure(ending)) runtime.failures.notify({ ...record, ...stored });
      },
      // the clock of pass-through locks does not advance, so no run lasts too long
      alert: () => undefined,
      isBlocking: () => false,
    };
    await runtime.runAssigned(job, { order, isNoted: true, beganMs: wallNowMs() }, sink, call);
    await runtime.failures.flush(LISTENER_LIMIT_MS);
    return isRetried;
  }

  private recordOf(job: string, { order, beganMs }: StartedRun, ending: RunEnding): JobRecord {
    const { id, tickMs, cause, attempt, by } = order;
    const { outcome, error, reason, stack, result } = ending;
    return {
      id,
      job,
      tick: new Date(tickMs),
      cause,
      attempt,
      replica: this.runtime.context.identity,
      startedAt: new Date(beganMs),
      endedAt: new Date(wallNowMs()),
      outcome,
      error,
      by,
      cancelledBy: undefined,
      ...(reason !== undefined && { reason }),
      ...(stack !== undefined && { stack }),
      ...(result !== undefined && { result }),
    };
  }
}
