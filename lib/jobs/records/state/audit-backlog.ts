/** What a job's snapshot keeps for the audit of missed ticks, which runs at least a grace period behind the records. */
import type { JobData, RunSpan, StoredRun, TimeRange } from './job-data.js';
import type { Entry } from './job-entry.js';
import { isTriggered } from './run-id.js';

/** The audit of each takes a write, so this bounds the time that one job adds to a pass. */
const MAX_UNAUDITED = 20;
/** A claim can delay the audit by five minutes, in which a job may run every second. */
const MAX_EVICTED = 500;
/** A call also waits for the record of its end, which normally takes less than this. */
const END_WRITE_MS = 1_000;

type Ranges = Pick<JobData, 'unaudited' | 'evictedRanges'>;

/** Adds a range. Every late record adds one, so those that were buffered during an outage can push out a real gap. */
export function withRange({ unaudited = [], evictedRanges = [] }: Ranges, range: TimeRange): Ranges {
  const all = [...unaudited, range];
  return {
    unaudited: all.slice(-MAX_UNAUDITED),
    evictedRanges: latest([...evictedRanges, ...all.slice(0, -MAX_UNAUDITED)]),
  };
}

export function withoutRange(
  { unaudited, evictedRanges = [] }: Ranges,
  { untilMs, isEvicted }: Entry<'audited'>,
): Ranges {
  if (isEvicted) return { evictedRanges: latest(evictedRanges.filter((range) => range.untilMs > untilMs)) };
  return unaudited ? { unaudited: unaudited.filter((range) => range.untilMs !== untilMs) } : {};
}

/** The ranges that wait for their audit, oldest first. */
export function rangesOf({ evictedRanges = [], unaudited = [] }: Ranges): TimeRange[] {
  return [...evictedRanges, ...unaudited];
}

/**
 * Keeps the ticks and times of discarded records until the audit has passed them, or their ticks and those that were
 * left out during them would look missed. After an outage, delayed runs can replace the whole history within a second.
 */
export function evictedOf(
  data: JobData,
  cursorMs: number,
  discarded: readonly StoredRun[],
): Pick<JobData, 'evictedTicks' | 'evictedSpans'> {
  const { paused, nextMs = 0, evictedTicks = [], evictedSpans = [] } = data;
  const firstRangeMs = Math.min(...rangesOf(data).map(({ afterMs }) => afterMs));
  const ticks = discarded.filter((run) => !isTriggered(run)).map(({ tickMs }) => tickMs);
  const spans = discarded.filter(({ finishedMs }) => finishedMs !== undefined).flatMap(busySpansOf);
  const firstTickMs = Math.min(firstRangeMs, paused ? Infinity : Math.max(cursorMs, nextMs));
  return {
    evictedTicks: latest(
      [...new Set([...evictedTicks, ...ticks])]
        .filter((ms) => ms > Math.min(firstRangeMs, cursorMs))
        .sort((a, b) => a - b),
    ),
    evictedSpans: latest(
      [...evictedSpans, ...spans]
        .filter(({ endedMs }) => endedMs >= firstTickMs)
        .sort((a, b) => a.endedMs - b.endedMs),
    ),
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
