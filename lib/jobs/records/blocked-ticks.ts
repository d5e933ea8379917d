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

  areBehind(job: JobDefinition, { beganMs }: StartedRun): boolean {
    const { paused, runs } = this.logs.job(job.name).data;
    // `waitForCompletion` stops only the timer of this instance
    const isBypassed = !job.shards && runs.some((run) => run.outcome === 'done' && run.tickMs > beganMs);
    if (paused || isBypassed || !job.isStarted()) return false;
    return hasManyTicks(this.times, this.schedules.inForce(job), beganMs, this.logs.nowMs);
  }

  /**
   * Returns the alert for a tick that a guard has refused, if it was the job's only one or such ticks have become too
   * many. Only the instance whose record was accepted gets one.
   */
  alertFor(job: JobDefinition, id: string, replica: string): StoredRun | undefined {
    const state = this.logs.job(job.name);
    const record = state.run(id);
    if (record?.replica !== replica || reasonOf(record) !== 'guard') return undefined;
    if (isOneOff(job.plan)) return record;
    return completesSkipStreak(state, id) ? { ...record, ...BLOCKED_BY_GUARD } : undefined;
  }
}
