/** What a job's snapshot keeps for the audit of missed ticks, which runs at least a grace period behind the records. */
import type { JobData, RunSpan, StoredRun } from './job-data.js';
import { isTriggered } from './run-id.js';

/** A claim can delay the audit by five minutes, in which a job may run every second. */
const MAX_EVICTED = 500;
/** A call also waits for the record of its end, which normally takes less than this. */
const END_WRITE_MS = 1_000;

/**
 * Keeps the ticks and times of discarded records until the audit has passed them, or their ticks and those that were
 * left out during them would look missed. After an outage, delayed runs can replace the whole history within a second.
 */
export function evictedOf(
  { paused, nextMs = 0, unaudited = [], evictedTicks = [], evictedSpans = [] }: JobData,
  cursorMs: number,
  discarded: readonly StoredRun[],
): Pick<JobData, 'evictedTicks' | 'evictedSpans'> {
  const firstRangeMs = Math.min(...unaudited.map(({ afterMs }) => afterMs));
  const ticks = discarded.filter((run) => !isTriggered(run)).map(({ tickMs }) => tickMs);
  const spans = discarded.filter(({ finishedMs }) => finishedMs !== undefined).flatMap(busySpansOf);
  const firstTickMs = Math.min(firstRangeMs, paused ? Infinity : Math.max(cursorMs, nextMs));
  return {
    evictedTicks: latest(
      [...new Set([...evictedTicks, ...ticks])].filter((ms) => ms > Math.min(firstRangeMs, cursorMs)),
    ),
    evictedSpans: latest([...evictedSpans, ...spans].filter(({ endedMs }) => endedMs >= firstTickMs)),
  };
}

/**
 * The time in which a run has made `waitForCompletion` leave ticks out, if any. A record can last far longer than its run:
 * until an outage ends, a crash is detected, or an unconfirmed start is closed.
 */
export function busySpansOf({
  outcome,
  beganMs,
  endedMs = Infinity,
  finishedMs = endedMs,
}: StoredRun): RunSpan[] {
  if (outcome === 'died' || outcome === 'missed') return [];
  return [{ beganMs, endedMs: endedMs - finishedMs > END_WRITE_MS ? finishedMs : endedMs }];
}

function latest<T>(items: readonly T[]): T[] | undefined {
  return items.length > 0 ? items.slice(-MAX_EVICTED) : undefined;
}
