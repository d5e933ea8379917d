/**
 * Decides when ticks that do not start are worth an alert. Leaving out a tick or two is what `overlap` and a busy lock
 * are for; a job that keeps doing so has stopped working.
 *
 * The instance with the blocking run or request raises the alert, once, and never within an `atMost`. If other code
 * holds the job's lock instead, the instance that records a certain skipped tick does.
 */
import { intervalOf, type JobPlan } from '../definitions/job-plan.js';
import type { StoredRun } from '../records/state/job-data.js';
import type { JobState } from '../records/state/job-state.js';
import { explain, reasonOf } from '../records/state/run-reasons.js';
import type { CronTicks } from '../schedule/cron-ticks.js';

export const MIN_BLOCKED_TICKS = 3;
export const MIN_BLOCKED_MS = 30_000;
/** A streak of this length is reported sooner, while its start is still in the history. */
const MAX_STREAK = 15;

export const BLOCKED_BY_GUARD = explain(
  'blocked',
  'Its ticks keep being skipped, because one of its decorators refuses them. Find out what holds its lock.',
);
export const BLOCKED_BY_REQUEST = explain(
  'blocked',
  'Its ticks keep being skipped or delayed, because a request to its method is still in progress. If that hangs, restart its instance; set atMost to state how long it may take.',
);

/** Whether a schedule has enough ticks in (`afterMs`, `untilMs`] for an alert. */
export function hasManyTicks(times: CronTicks, plan: JobPlan, afterMs: number, untilMs: number): boolean {
  const everyMs = intervalOf(plan);
  if (everyMs !== undefined) return untilMs - afterMs >= MIN_BLOCKED_TICKS * everyMs;
  const tickAfter = times.ticksOf(plan);
  let tickMs: number | undefined = afterMs;
  for (let count = 0; count < MIN_BLOCKED_TICKS && tickMs !== undefined; count++) tickMs = tickAfter(tickMs);
  return tickMs !== undefined && tickMs <= untilMs;
}

/** The latest ticks that a guard has refused in a row, without those that fell into a run of the same job. */
export function refusedTicksOf({ data: { runs, lastLongRun } }: JobState): StoredRun[] {
  const started = runs.filter(({ outcome }) => outcome !== 'skipped' && outcome !== 'missed');
  const spans = lastLongRun ? [...started, lastLongRun] : started;
  const wasRunning = (atMs: number): boolean =>
    spans.some(({ beganMs, endedMs = Infinity }) => beganMs < atMs && atMs < endedMs);
  // a tick that is caught up meets its guard long after its time
  const isBehindOwnRun = ({ tickMs, beganMs }: StoredRun): boolean =>
    wasRunning(tickMs) || wasRunning(beganMs);
  return runs
    .slice(runs.findLastIndex((run) => reasonOf(run) !== 'guard') + 1)
    .filter((run) => !isBehindOwnRun(run));
}

/** Whether the record with this id is the one at which the latest ticks, all refused by a guard, become too many. */
export function completesSkipStreak(state: JobState, id: string): boolean {
  const streak = refusedTicksOf(state);
  const firstMs = streak[0]?.tickMs ?? 0;
  const last = streak.find(
    ({ tickMs }, index) =>
      index + 1 >= MAX_STREAK || (index + 1 >= MIN_BLOCKED_TICKS && tickMs - firstMs >= MIN_BLOCKED_MS),
  );
  return last?.id === id;
}
