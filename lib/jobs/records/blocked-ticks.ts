import type { JobDefinition } from '../definitions/job-definition.js';
import { isOneOff } from '../definitions/job-plan.js';
import { BLOCKED_BY_GUARD, completesSkipStreak, hasManyTicks } from '../rules/blocking-rule.js';
import type { CronTicks } from '../schedule/cron-ticks.js';
import type { JobLogClient } from './job-log-client.js';
import type { StartedRun } from './run-journal.js';
import type { ScheduleReconciler } from './schedule-reconciler.js';
import type { StoredRun } from './state/job-data.js';
import { reasonOf } from './state/run-reasons.js';

/** Applies the rule for blocked ticks to the logs of declared and registered jobs, as last read. */
export class BlockedTicks {
  constructor(
    private readonly logs: JobLogClient,
    private readonly schedules: ScheduleReconciler,
    private readonly times: CronTicks,
  ) {}

  /** Whether enough ticks have come due during a run in progress, without starting, to alert about that run. */
  areBehind(job: JobDefinition, { beganMs }: StartedRun): boolean {
    const { paused, runs } = this.logs.job(job.name).data;
    // `waitForCompletion` stops only the timer of this instance. If another one has completed a later tick, this run
    // blocks nothing. With shards, that tick has covered only the other instance's shards.
    const isBypassed = !job.shards && runs.some((run) => run.outcome === 'done' && run.tickMs > beganMs);
    if (paused || isBypassed || !job.isStarted()) return false;
    return hasManyTicks(this.times, this.schedules.inForce(job), beganMs, this.logs.nowMs);
  }

  /**
   * Returns the alert for a tick that a guard, such as a busy `@Locked`, has refused. One such tick is normal, so there
   * is an alert only if the job has no other tick, or if this one completes a streak.
   *
   * @param id of the tick's record
   * @param replica this instance
   */
  alertFor(job: JobDefinition, id: string, replica: string): StoredRun | undefined {
    const state = this.logs.job(job.name);
    const record = state.run(id);
    // Every instance that was refused tries to record the tick, and the log keeps the first record. Only its writer alerts.
    if (record?.replica !== replica || reasonOf(record) !== 'guard') return undefined;
    if (isOneOff(job.plan)) return record;
    return completesSkipStreak(state, id) ? { ...record, ...BLOCKED_BY_GUARD } : undefined;
  }
}
