import { UNREPORTED_LOG } from '../job-log-store.js';
import type { RunRecorder } from '../run-recorder.js';
import { REPLICA_TTL_MS } from '../state/replica-state.js';
import type { UnreportedFailure } from '../state/unreported-state.js';
import { FailureClaimer } from './failure-claimer.js';
import type { SupervisorHost } from './supervisor-host.js';

/** Reports the failed attempts whose retries were dropped. */
export class DroppedRetryReporter {
  private readonly claimer: FailureClaimer;

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
  ) {
    this.claimer = new FailureClaimer(recorder, UNREPORTED_LOG, (failure, owners) =>
      this.delayMsOf(failure, owners),
    );
  }

  /** Call after each heartbeat. */
  async report(): Promise<void> {
    for (const failure of await this.claimer.claim()) this.host.reportDropped(failure);
  }

  /** The instances with the job report its failures. If it has none, those with a listener for it go first. */
  private delayMsOf({ job, stored }: UnreportedFailure, owners: readonly string[]): number {
    if (this.host.context.shutdown.closing.aborted) return Infinity;
    if (owners.includes(this.recorder.replica)) return -Infinity;
    // the owners may all be shutting down, so the others wait for them only for a while
    const rank = (owners.length > 0 ? 1 : 0) + (this.host.hasListener(job, stored?.handler) ? 0 : 2);
    return rank * REPLICA_TTL_MS;
  }
}
