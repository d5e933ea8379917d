/** Decides when a run of another instance counts as crashed, and what follows. */
import type { JobPolicy } from '../definitions/job-definition.js';
import type { StoredRun } from '../records/state/job-data.js';
import type { Entry } from '../records/state/job-entry.js';
import { REPLICA_TTL_MS } from '../records/state/replica-state.js';
import { retryAfterCrash } from './retry-rule.js';

/** An instance may start a run before its first heartbeat is visible. */
const MIN_RUN_AGE_MS = REPLICA_TTL_MS / 3;
/** Crashes within this time belong together. A supervisor may wait five minutes before it restarts a process. */
const CRASH_LOOP_MS = 900_000;

/** The instances, as this one saw them at its latest heartbeat. */
export interface InstanceView {
  readonly replica: string;
  readonly beatMs: number;
  /** Whether the others have had time to send their heartbeats. */
  readonly isSettled: boolean;
  /** Whether it has not yet lived long enough to detect and report a crash. */
  readonly isStarting: boolean;
  isLive(replica: string): boolean;
  /** Whether an instance may not yet have aborted the runs that depend on its heartbeats. */
  hasLease(replica: string): boolean;
}

export function hasCrashed({ outcome, replica, beganMs }: StoredRun, view: InstanceView): boolean {
  if (outcome !== undefined || replica === view.replica || !view.isSettled) return false;
  return !view.isLive(replica) && view.beatMs - beganMs >= MIN_RUN_AGE_MS;
}

/** The entry that records a crashed run, and requests its retry. */
export function diedEntryOf(policy: JobPolicy, run: StoredRun, by: string): Entry<'died'> {
  const retryInMs = retryAfterCrash(policy, { ...run, isCancelled: run.cancelledBy !== undefined });
  return { type: 'died', id: run.id, by, ...(retryInMs !== undefined && { retryInMs }) };
}

/** A run is reported once, and only if no retry follows. */
export function isCrashReported({ isOverrun }: StoredRun, isRetried: boolean): boolean {
  return !isRetried && !isOverrun;
}

/**
 * Whether a starting instance must leave a job alone, because its latest runs ended with two instances. A frequent job
 * that kills its process would otherwise kill each new one before it could run other jobs or report the crashes.
 */
export function isCrashLooping(runs: readonly StoredRun[], view: InstanceView): boolean {
  if (!view.isStarting) return false;
  const lost = new Set<string>();
  for (const { outcome, replica, beganMs } of runs.toReversed()) {
    if (outcome === 'skipped' || outcome === 'missed') continue;
    if (view.beatMs - beganMs > CRASH_LOOP_MS || (outcome !== undefined && outcome !== 'died')) break;
    if (!view.isLive(replica)) lost.add(replica);
  }
  return lost.size >= 2;
}
