import type { JobPlan } from '../../definitions/job-plan.js';
import type { TickFinder } from '../../schedule/latest-tick.js';
import { latestTickOf, RETAINED_RUNS, type JobState } from '../state/job-state.js';
import { firstAttemptId, isCatchUp, isTriggered } from '../state/run-id.js';

type DependencyStatus = 'open' | 'done' | 'failed';
type TimelineOf = (plan: JobPlan) => TickFinder;

/**
 * Returns the status of the job named in `after`: that of its latest tick up to `tickMs`, with all shards and attempts.
 * It is `open` while that tick is running, or while it or an earlier one is pending or being caught up.
 */
export function dependencyStatus(state: JobState, tickMs: number, timelineOf: TimelineOf): DependencyStatus {
  const status = latestTickStatus(state, tickMs, timelineOf);
  // a failure does not wait for the catch-up, because it may leave the history meanwhile
  return status === 'done' && isCatchingUp(state, tickMs) ? 'open' : status;
}

/** Whether an attempt at a missed tick up to `tickMs` is running. */
function isCatchingUp(state: JobState, tickMs: number): boolean {
  return state.data.runs.some(
    (run) =>
      run.outcome === undefined &&
      run.tickMs <= tickMs &&
      isCatchUp(state.run(firstAttemptId(run.id)) ?? run),
  );
}

function latestTickStatus(state: JobState, tickMs: number, timelineOf: TimelineOf): DependencyStatus {
  const { plan, nextMs, runs, orders, unrecordedMs = -Infinity } = state.data;
  // the job is not registered yet, or its tick has not started
  if (!plan || (nextMs !== undefined && nextMs <= tickMs)) return 'open';
  if (orders.some((order) => !isTriggered(order) && order.tickMs <= tickMs)) return 'open';
  const lastMs = latestTickOf(runs, tickMs);
  // an instance without records ran a later tick, whose outcome is unknown
  if (lastMs < unrecordedMs && lastMs < tickMs) return 'done';
  const parts = runs.filter((run) => run.tickMs === lastMs && !isTriggered(run));
  // it was not due since it was deployed
  if (parts.length === 0) return 'done';
  if (parts.some(({ outcome }) => outcome === undefined)) return 'open';
  // The history keeps failures longer than successes. A catch-up that lags behind can therefore find an old failure in
  // place of a later tick that succeeded.
  const isOld = !runs.slice(-RETAINED_RUNS).some((run) => parts.includes(run));
  if (isOld && (timelineOf(plan)(lastMs) ?? Infinity) <= tickMs) return 'done';
  // the outcome is unknown, and has been reported
  if (parts.every(({ reason }) => reason === 'data-lost')) return 'done';
  const isRerun = parts.some(({ rerunMs, outcome }) => rerunMs !== undefined && outcome === 'done');
  if (isRerun || parts.at(-1)?.resolvedBy !== undefined) return 'done';
  return state.shardOutcome(lastMs) ?? (parts.at(-1)?.outcome === 'done' ? 'done' : 'failed');
}
