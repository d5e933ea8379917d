import type { JobLogClient } from '../job-log-client.js';
import { LOG_RETENTION_MS } from '../job-log-store.js';
import type { JobState } from '../state/job-state.js';

const SCAN_INTERVAL_MS = 86_400_000;
/** Keeps a sweep from delaying the supervision of live jobs. */
const LOGS_PER_HEARTBEAT = 20;

/**
 * Deletes the records of jobs that have been out of use for {@link LOG_RETENTION_MS}. That time counts from a mark in
 * the job's log instead of from its last run, or a paused or yearly job would lose its pause and its override during a
 * brief downtime.
 */
export class RecordSweeper {
  private scannedMs = -Infinity;
  private pending: [log: string, state: JobState][] = [];

  constructor(private readonly logs: JobLogClient) {}

  get isScanDue(): boolean {
    return this.logs.nowMs - this.scannedMs >= SCAN_INTERVAL_MS;
  }

  /** Call right after all logs were read. */
  scan(): void {
    this.scannedMs = this.logs.nowMs;
    this.pending = [...this.logs.statesByLog].filter(([, state]) => this.actionOf(state));
  }

  /** Handles some of the logs that the scan has found. After a failure, the rest waits for the next scan. */
  async sweep(): Promise<void> {
    const { logs, pending } = this;
    this.pending = [];
    for (const [log, state] of pending.splice(0, LOGS_PER_HEARTBEAT)) {
      const action = this.actionOf(state);
      if (action === 'delete') await logs.deleteLog(log, (fresh) => this.actionOf(fresh) === 'delete');
      else if (action === 'mark') await logs.markUnused(log);
    }
    this.pending = pending;
  }

  private actionOf(state: JobState): 'mark' | 'delete' | undefined {
    // an instance that has the job removes the mark itself
    if (this.logs.hasInstance(state)) return undefined;
    const { unusedSinceMs } = state.data;
    if (unusedSinceMs === undefined) return 'mark';
    return this.logs.nowMs - unusedSinceMs >= LOG_RETENTION_MS ? 'delete' : undefined;
  }
}
