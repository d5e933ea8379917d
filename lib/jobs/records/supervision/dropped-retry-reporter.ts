import { UNREPORTED_LOG } from '../job-log-store.js';
import { HANDLER_LABEL } from '../membership.js';
import type { RunRecorder } from '../run-recorder.js';
import { REPLICA_TTL_MS } from '../state/replica-state.js';
import { failureKey, type UnreportedFailure } from '../state/unreported-state.js';
import type { SupervisorHost } from './supervisor-host.js';

const MAX_CLAIMS_PER_HEARTBEAT = 200;

/** Reports the failed attempts whose retries were dropped. It reads their log only when the change log names it. */
export class DroppedRetryReporter {
  private changeCount = 0;
  /** The failures whose claims have been sent, by key. They stay here if the response is lost. */
  private readonly claimed = new Map<string, UnreportedFailure>();

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
  ) {}

  /** Call after each heartbeat. */
  async report(): Promise<void> {
    const { logs, replica } = this.recorder;
    const { count } = logs.changes;
    const isChanged = logs.changes.since(this.changeCount)?.includes(UNREPORTED_LOG) ?? true;
    if (isChanged || logs.unreported.waiting.length > 0) await logs.readUnreported();
    this.changeCount = count;
    const own = logs.unreported.waiting
      .filter((failure) => this.isOwn(failure, failure.atMs))
      .slice(0, MAX_CLAIMS_PER_HEARTBEAT);
    for (const failure of own) this.claimed.set(failureKey(failure), failure);
    if (own.length > 0) await logs.addUnreported({ type: 'claim', keys: own.map(failureKey), by: replica });
    for (const [key, failure] of this.claimed)
      if (logs.unreported.claimantOf(key) === replica) this.host.reportDropped(failure);
    this.claimed.clear();
  }

  /** The instances with the job report its failures. If it has none, those with a listener for it go first. */
  private isOwn({ job, stored }: UnreportedFailure, sinceMs: number): boolean {
    const { logs, replica } = this.recorder;
    if (this.host.context.shutdown.closing.aborted) return false;
    const owners = logs.replicas.withJob(stored ? HANDLER_LABEL + stored.handler : job, logs.nowMs);
    if (owners.includes(replica)) return true;
    // the owners may all be of a release that does not read this log
    const rank = (owners.length > 0 ? 1 : 0) + (this.host.hasListener(job, stored?.handler) ? 0 : 2);
    return logs.nowMs - sinceMs >= rank * REPLICA_TTL_MS;
  }
}
