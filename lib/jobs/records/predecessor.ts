import { isTriggered, latestTickOf, type JobState } from './job-state.js';

/**
 * Whether a job is done as far as another one that follows it at `tickMs` needs: its latest run up to then, with all of its
 * shards and attempts. `open` while that is under way, or is still to come.
 */
export function standingOf(state: JobState, tickMs: number): 'open' | 'done' | 'failed' {
  const { plan, nextMs, runs, orders } = state.seen;
  // nobody has that job yet
  if (!plan || (nextMs !== undefined && nextMs <= tickMs)) return 'open';
  const scheduled = orders.filter((order) => !isTriggered(order));
  if (scheduled.some((order) => order.tickMs <= tickMs)) return 'open';
  const lastMs = latestTickOf(runs, tickMs);
  const parts = runs.filter((run) => run.tickMs === lastMs && !isTriggered(run));
  // it was not due since it was deployed
  if (parts.length === 0) return 'done';
  if (parts.some(({ outcome }) => outcome === undefined)) return 'open';
  const isRerun = parts.some(({ rerunMs, outcome }) => rerunMs !== undefined && outcome === 'done');
  if (isRerun || parts.at(-1)?.resolvedBy !== undefined) return 'done';
  return state.partsOf(lastMs) ?? (parts.at(-1)?.outcome === 'done' ? 'done' : 'failed');
}
