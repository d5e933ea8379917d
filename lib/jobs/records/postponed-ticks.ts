/**
 * Carries a catch-up over a pause. A `resume` entry discards all due runs, and stored logs fix that rule, so the
 * pending catch-up runs are requested again after it.
 */
import { nestLogSink } from '../../nest/logging/log-sink.js';
import type { JobHandle } from './job-handle.js';
import type { Entry } from './state/job-entry.js';
import type { JobState } from './state/job-state.js';
import { isCatchUp, runId } from './state/run-id.js';
import { dateOf } from './state/run-reasons.js';

/** A write has no effect if a tick has started since the log was read. */
const MAX_ATTEMPTS = 5;

/** The ticks whose catch-up is waiting for the end of a pause. */
export function postponedTicksOf({ data: { paused, orders } }: JobState): number[] {
  return paused ? orders.filter(isCatchUp).map(({ tickMs }) => tickMs) : [];
}

/** The entry that requests catch-up runs, and leaves the cursor where it is. */
export function catchUpEntry({ data }: JobState, ticks: readonly number[], by: string): Entry<'missed'> {
  const { accountedMs, nextMs } = data;
  const cursor = { fromMs: accountedMs, toMs: accountedMs, ...(nextMs !== undefined && { nextMs }) };
  return { type: 'missed', ...cursor, runs: ticks, lost: 0, latestMs: 0, by };
}

/**
 * Writes the `resume` entry, and requests the postponed ticks again. Logs them if that fails.
 *
 * @param isRecent whether the ticks were read so recently that one which has run since would still have its lock
 */
export async function resumeWithCatchUp(
  handle: JobHandle,
  ticks: readonly number[],
  by: string,
  isRecent: () => boolean,
): Promise<void> {
  const { name } = handle;
  const ids = ticks.map((tickMs) => runId(name, tickMs));
  // the entry applies as a whole, and the oldest ticks are the first to run and leave the history
  const isRestored = (state: JobState): boolean =>
    ids.some((id) => state.order(id)) || ids.every((id) => state.run(id));
  let isSettled = ticks.length === 0;
  try {
    let state = await handle.add({ type: 'resume', by });
    for (let count = 0; count < MAX_ATTEMPTS && !isRestored(state) && isRecent(); count++)
      state = await handle.add(catchUpEntry(state, ticks, by));
    isSettled = isRestored(state);
  } finally {
    if (!isSettled)
      nestLogSink('JobService').error(
        `Resuming ${name} may have dropped the catch-up of ${ticks.length} ticks, from ${dateOf(Math.min(...ticks))} to ${dateOf(Math.max(...ticks))}. Check its pending runs.`,
      );
  }
}
