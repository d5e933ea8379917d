/** Finds the ticks in a time range that have no recorded run. */
import { MAX_CATCH_UP } from '../../rules/misfire-rule.js';
import type { TickFinder } from '../../schedule/latest-tick.js';
import type { TimeRange } from '../state/job-data.js';
import type { JobState } from '../state/job-state.js';
import { coversMissedTick } from '../state/run-reasons.js';

/** A tick may start late. After this time it counts as missed, unless its claim is still being retried. */
export const GRACE_MS = 15_000;
/** After this time, the instances that run a tick have normally recorded its start. */
export const SETTLE_MS = 1_000;
/** The most ticks that are enumerated from the start of a range: a year of a 5 s pattern has six million. */
const MAX_ENUMERATED = 2 * MAX_CATCH_UP;
/** Leaves one tick to report beyond those that are caught up or within the grace period. */
const LATEST_TICKS = MAX_CATCH_UP + GRACE_MS / 1_000 + 1;

/** The result of comparing the ticks of a time range with the records. */
export interface TickAccount {
  /** The end of the part that is decided. */
  readonly toMs: number;
  /** The ticks that were enumerated, oldest first. */
  readonly ticks: readonly number[];
  /** Ticks without a run, oldest first. */
  readonly missed: readonly number[];
  /** Whether the middle of a long range was left out of `missed`. */
  readonly isPartial: boolean;
  /** Whether the tick after `toMs` is due and may still start. */
  readonly isOpen: boolean;
}

export function accountOf(
  state: JobState,
  next: TickFinder,
  range: TimeRange,
  /** A tick without a record is undecided until it is `GRACE_MS` older than this. */
  auditTimeMs: number,
  /** Whether a tick was left out on purpose. */
  isExcused: (tickMs: number) => boolean,
): TickAccount {
  const { runs, orders, parts, settledTicks = [], evictedTicks = [] } = state.data;
  const known = new Set([
    ...[...runs, ...orders, ...parts].map(({ tickMs }) => tickMs),
    ...settledTicks,
    ...evictedTicks,
  ]);
  // The `missed` record of a retry, or of a job that is not registered, stands only for its own run.
  const reports = runs.filter(({ cause }) => cause === 'cron');
  const { ticks, isPartial } = ticksIn(next, range);
  let toMs = range.afterMs;
  const missed: number[] = [];
  for (const tickMs of ticks) {
    if (!known.has(tickMs) && !isExcused(tickMs) && !reports.some((run) => coversMissedTick(run, tickMs))) {
      if (tickMs > auditTimeMs - GRACE_MS) return { toMs, ticks, missed, isPartial, isOpen: true };
      missed.push(tickMs);
    }
    toMs = tickMs;
  }
  return { toMs, ticks, missed, isPartial, isOpen: false };
}

/** Returns the ticks of a range, oldest first. `isPartial` tells whether the middle of a long one was left out. */
export function ticksIn(
  next: TickFinder,
  range: TimeRange,
): { readonly ticks: number[]; readonly isPartial: boolean } {
  const first = firstTicks(next, range, MAX_ENUMERATED);
  const latest = latestTicks(next, { ...range, afterMs: first[MAX_ENUMERATED - 1] ?? range.untilMs });
  return { ticks: [...first, ...latest], isPartial: latest.length >= LATEST_TICKS };
}

function firstTicks(next: TickFinder, { afterMs, untilMs }: TimeRange, limit: number): number[] {
  const ticks: number[] = [];
  for (let ms = next(afterMs); ms !== undefined && ms <= untilMs && ticks.length < limit; ms = next(ms))
    ticks.push(ms);
  return ticks;
}

/** Searches backwards in steps that grow over sparse stretches and shrink over dense ones. */
function latestTicks(next: TickFinder, range: TimeRange): number[] {
  const ticks: number[] = [];
  const stepLimit = 16;
  let { untilMs } = range;
  let spanMs = 8_000;
  while (untilMs > range.afterMs && ticks.length < LATEST_TICKS) {
    const afterMs = Math.max(range.afterMs, untilMs - spanMs);
    const found = firstTicks(next, { afterMs, untilMs }, stepLimit);
    if (found.length === stepLimit) {
      spanMs /= 2;
      continue;
    }
    ticks.unshift(...found);
    untilMs = afterMs;
    if (found.length < stepLimit / 2) spanMs *= 2;
  }
  return ticks;
}
