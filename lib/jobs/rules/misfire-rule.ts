/** Decides which late ticks still run. */
import type { JobPolicy } from '../definitions/job-definition.js';

/** The most ticks that are caught up. */
export const MAX_CATCH_UP = 100;
/** The most catch-up runs of a declared or registered job that are in progress at once, on all instances together. */
export const MAX_CONCURRENT_CATCH_UP = 5;
/** By default, a tick starts at most this late. It is half of the default `keep`. */
export const MAX_LATENESS_MS = 300_000;

/**
 * Splits ticks, oldest first, into those that run and those that are reported as missed.
 *
 * @param onTime how many of the latest ones are not late
 */
export function applyMisfire(
  misfire: JobPolicy['misfire'],
  ticks: readonly number[],
  onTime = 0,
): { readonly lost: number[]; readonly kept: number[] } {
  const limit = { all: MAX_CATCH_UP, last: 1, skip: Math.min(onTime, MAX_CATCH_UP) }[misfire ?? 'skip'];
  const firstKept = Math.max(0, ticks.length - limit);
  return { lost: ticks.slice(0, firstKept), kept: ticks.slice(firstKept) };
}
