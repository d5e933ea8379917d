/** Tracks which shards of a tick have started and finished. */
import type { ShardSet } from '../../../nest/methods/job-tracker.js';
import { allShards, parseMask } from '../../definitions/shard-mask.js';
import type { StoredShards } from './job-entry.js';
import { coversMissedTick, type MissedRange } from './run-reasons.js';

/** The number of latest ticks whose progress is retained, and of earlier ones with shards left. */
const RETAINED_TICKS = 3;
const MAX_OPEN_TICKS = 150;
/** How long, and how many, ticks are remembered as settled. An instance may read its log minutes late. */
const SETTLED_MS = 300_000;
const MAX_SETTLED_TICKS = 200;

/** The shards of one tick, as hexadecimal masks. */
export interface ShardProgress {
  readonly tickMs: number;
  readonly of: number;
  readonly done: string;
  readonly failed: boolean;
  /** Those that have a record of any kind. A snapshot of 0.1 lacks this, or has only some of them. */
  readonly started?: string;
  readonly isTriggered?: true;
}

interface ShardedRun extends MissedRange {
  readonly tickMs: number;
  readonly cause?: string;
  readonly outcome?: string;
  readonly shards?: StoredShards;
}

interface ShardHistory {
  readonly parts: readonly ShardProgress[];
  readonly runs: readonly ShardedRun[];
  readonly orders?: readonly ShardedRun[];
  readonly settledTicks?: readonly number[];
}

export function storedShards({ of, mask }: ShardSet): StoredShards {
  return [of, mask.toString(16)];
}

export function union(a: string | undefined, b: string): string {
  return (parseMask(a) | parseMask(b)).toString(16);
}

/** Returns the list with a change to one tick. */
export function withProgress(
  parts: readonly ShardProgress[],
  tickMs: number,
  of: number,
  change: (before: ShardProgress) => Partial<ShardProgress>,
): ShardProgress[] {
  const before = parts.find((one) => one.tickMs === tickMs) ?? { tickMs, of, done: '0', failed: false };
  const all = [...parts.filter((one) => one !== before), { ...before, ...change(before) }];
  return all
    .filter((one, at) => at >= all.length - RETAINED_TICKS || hasShardsLeft(one))
    .slice(-MAX_OPEN_TICKS);
}

/**
 * Adds the ticks whose progress has just been discarded with every shard accounted for. Once its runs have left the
 * history too, such a tick would look as if it had never started.
 */
export function withSettledTicks(
  { parts: before, settledTicks = [] }: ShardHistory,
  after: readonly ShardProgress[],
): readonly number[] {
  const settled = before
    .filter((one) => one.started !== undefined && !hasShardsLeft(one))
    .map(({ tickMs }) => tickMs)
    .filter((tickMs) => !after.some((one) => one.tickMs === tickMs));
  if (settled.length === 0) return settledTicks;
  const oldestMs = Math.max(...settled) - SETTLED_MS;
  return [...settledTicks.filter((tickMs) => tickMs > oldestMs), ...settled].slice(-MAX_SETTLED_TICKS);
}

export function hasShardsLeft({ of, started, done }: ShardProgress): boolean {
  return started !== undefined && (allShards(of) & ~(parseMask(started) | parseMask(done))) !== 0n;
}

/**
 * Returns the mask of the shards that have run, or are otherwise accounted for, at a tick.
 *
 * @param own a run that has just started; only what precedes it counts
 */
export function startedShards(history: ShardHistory, tickMs: number, own?: ShardedRun): bigint {
  const { parts, runs, orders = [], settledTicks } = history;
  if (!own && settledTicks?.includes(tickMs)) return -1n;
  const progress = parts.find((one) => one.tickMs === tickMs);
  // The shards of another count cover the same rows, so a tick stays with the count that has started it.
  if (own?.shards && progress && progress.of !== own.shards[0]) return -1n;
  const end = own ? runs.indexOf(own) : Infinity;
  let mask = parseMask(progress?.done) | (own ? 0n : parseMask(progress?.started));
  for (const [at, run] of runs.entries())
    if (run.tickMs === tickMs && (at < end || run.outcome !== undefined)) mask |= parseMask(run.shards?.[1]);
  // a manual run is no tick, so the missed ticks around its time do not include it
  const isManual = [own, ...orders].some((run) => run?.cause === 'manual' && run.tickMs === tickMs);
  return mask === 0n && !isManual && runs.some((run) => coversMissedTick(run, tickMs)) ? -1n : mask;
}
