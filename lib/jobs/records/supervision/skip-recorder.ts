import type { JobDefinition } from '../../definitions/job-definition.js';
import { isSameSchedule } from '../../definitions/job-plan.js';
import { wallNowMs } from '../../wall-clock.js';
import { HEARTBEAT_MS } from '../membership.js';
import type { RunRecorder } from '../run-recorder.js';
import { runId } from '../state/run-id.js';
import { coversMissedTick } from '../state/run-reasons.js';
import { SETTLE_MS } from './missed-ticks.js';

/**
 * Records the ticks of a `@Locked` or `@LeaderOnly` job that were left out on purpose and ran nowhere else, before the
 * audit takes them for missed.
 *
 * @param minAgeMs younger ticks are left for the next call
 */
export async function recordSkippedTicks(
  recorder: RunRecorder,
  job: JobDefinition,
  minAgeMs = SETTLE_MS,
): Promise<void> {
  const { logs, declined, replica } = recorder;
  const untilMs = wallNowMs() - minAgeMs;
  declineForeignTicks(recorder, job, untilMs);
  for (const { tickMs, part, why, reason } of declined.of(job)) {
    if (tickMs > untilMs) continue;
    const { runs, paused } = logs.job(job.name).data;
    const isKnown = runs.some((run) => run.tickMs === tickMs || coversMissedTick(run, tickMs));
    if (!isKnown && tickMs < (paused?.atMs ?? Infinity)) {
      const atMs = Math.floor(logs.nowMs);
      const order = { id: runId(job.name, tickMs, 1, part), tickMs, cause: 'cron', attempt: 1 } as const;
      await logs.add(job.name, {
        type: 'late',
        order,
        replica,
        outcome: 'skipped',
        error: why,
        reason,
        beganMs: atMs,
        endedMs: atMs,
      });
      recorder.finisher.reviewDeclined(job, order.id);
    }
    declined.delete(job, tickMs);
  }
}

/** Such a job follows the timer of the instance that runs it, whatever schedule a newer instance has put on record. */
function declineForeignTicks(
  { logs, schedules, declined }: RunRecorder,
  job: JobDefinition,
  untilMs: number,
): void {
  const { plan } = logs.job(job.name).data;
  if (!plan || isSameSchedule(plan, job.plan) || !job.isMine()) return;
  const next = schedules.timeline(job);
  const why = `its instance follows the schedule "${job.plan.pattern}"`;
  const afterMs = Math.max(plan.sinceMs ?? 0, untilMs - 2 * HEARTBEAT_MS);
  for (let tickMs = next(afterMs); tickMs !== undefined && tickMs <= untilMs; tickMs = next(tickMs))
    declined.add(job, { tickMs, part: 'foreign', why, reason: 'other-schedule' });
}
