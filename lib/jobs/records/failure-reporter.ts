import type { Refusal } from '../../nest/methods/job-tracker.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import { hasManyTicks } from '../rules/blocking-rule.js';
import type { CronTicks } from '../schedule/cron-ticks.js';
import { wallNowMs } from '../wall-clock.js';
import type { JobRecord } from './job-views.js';
import {
  isFinalFailure,
  type RunAlert,
  type RunEnding,
  type RunJournal,
  type RunStart,
  type StartedRun,
} from './run-journal.js';
import { runId } from './state/run-id.js';

/** The journal of runs without a history. It only reports those that fail, time out or block later ticks. */
export class FailureReporter implements RunJournal {
  readonly isRecorded = false;

  /** @param pausedBy returns the user who has paused a job, as far as this process knows */
  constructor(
    private readonly identity: string,
    private readonly times: CronTicks,
    private readonly report: (record: JobRecord) => void,
    private readonly pausedBy: (job: string) => string | undefined = () => undefined,
  ) {}

  async begin({ job, tickMs, shards }: RunStart): Promise<StartedRun | Refusal> {
    const by = this.pausedBy(job.name);
    if (by !== undefined) return { why: `${by} has paused the job` };
    const order = { id: runId(job.name, tickMs), tickMs, cause: 'cron', attempt: 1 } as const;
    return { order, isNoted: false, beganMs: wallNowMs(), dueShards: shards?.mask };
  }

  end(job: JobDefinition, started: StartedRun, ending: RunEnding): void {
    // a short interval would report too often
    if (isFinalFailure(ending) && job.isRecorded)
      this.report({ ...this.recordOf(job, started, ending), endedAt: new Date(wallNowMs()) });
  }

  alert(job: JobDefinition, started: StartedRun, alert: RunAlert): void {
    this.report(this.recordOf(job, started, alert));
  }

  isBlocking(job: JobDefinition, { beganMs }: StartedRun): boolean {
    const isActive = this.pausedBy(job.name) === undefined && job.isStarted();
    return isActive && hasManyTicks(this.times, job.plan, beganMs, wallNowMs());
  }

  private recordOf(
    job: JobDefinition,
    { order: { tickMs, ...order }, beganMs }: StartedRun,
    { outcome, error, reason, stack }: Omit<RunEnding, 'needsReport'>,
  ): JobRecord {
    return {
      ...order,
      job: job.name,
      tick: new Date(tickMs),
      replica: this.identity,
      startedAt: new Date(beganMs),
      endedAt: undefined,
      outcome,
      error,
      ...(reason !== undefined && { reason }),
      ...(stack !== undefined && { stack }),
      by: undefined,
      cancelledBy: undefined,
    };
  }
}
