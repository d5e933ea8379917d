/**
 * Keeps a late start from causing overlap: a tick waits for the run before it, but at most as long as that run was
 * late. That run has then had a whole period, so it would have overlapped the tick anyway.
 *
 * These functions apply the rule to a job's history. `records/start-queue.ts` also applies it to local runs.
 */
import type { StoredRun } from '../records/state/job-data.js';

/**
 * Returns how long a recorded run waits for another instance. The runs before it may be waiting too, so the greatest
 * lateness among them counts.
 */
export function remoteWaitMs(runs: readonly StoredRun[], id: string): number {
  const started = scheduledRunsOf(runs);
  const [own, ...earlier] = started.slice(0, started.findIndex((run) => run.id === id) + 1).reverse();
  const [previous] = earlier;
  if (!own || !previous || previous.outcome || previous.replica === own.replica) return 0;
  const idleAt = earlier.findIndex((run, at) => !isBeside(run, earlier[at - 1] ?? own));
  return Math.max(...[own, ...earlier.slice(0, idleAt < 0 ? Infinity : idleAt)].map(latenessOf));
}

/**
 * Returns how long a stored job's next tick waits. It does not if the latest finished run has overlapped its successor,
 * or a job that always does so would stay late forever.
 */
export function storedWaitMs(runs: readonly StoredRun[]): number {
  const started = scheduledRunsOf(runs);
  const last = started.at(-1);
  if (!last || last.outcome) return 0;
  const at = started.findLastIndex(({ outcome }) => outcome !== undefined);
  const [finished, successor = last] = at < 0 ? [] : started.slice(at);
  return finished && isBeside(finished, successor) ? 0 : latenessOf(last);
}

/** Leaves out the runs that may never have started, because their end says nothing about the runs before them. */
function scheduledRunsOf(runs: readonly StoredRun[]): StoredRun[] {
  return runs.filter(
    ({ cause, outcome = '', reason }) =>
      cause === 'cron' && !['skipped', 'missed', 'died'].includes(outcome) && reason !== 'interrupted',
  );
}

function isBeside({ endedMs = Infinity }: StoredRun, later: StoredRun): boolean {
  return endedMs > later.beganMs;
}

function latenessOf({ beganMs, tickMs }: StoredRun): number {
  return beganMs - tickMs;
}
