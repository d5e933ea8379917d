import { settledWithin } from '../../../common/time/timeouts.js';
import { UNCOUNTED_LOG } from '../job-log-store.js';
import type { JobRecord } from '../job-views.js';
import type { RunRecorder } from '../run-recorder.js';
import { REPLICA_TTL_MS } from '../state/replica-state.js';
import { failureKey, type UnreportedFailure } from '../state/unreported-state.js';
import { FailureClaimer } from './failure-claimer.js';
import type { SupervisorHost } from './supervisor-host.js';

/** The longest time for which slow records delay the shutdown. */
const MAX_WRITE_MS = 2_000;
/** Leaves the newest instance enough time to settle and claim. It may be of a release that does not read the log. */
const FALLBACK_MS = 3 * REPLICA_TTL_MS;

/**
 * Has a surviving instance count the failures that an instance reports during its shutdown, because its own metrics are
 * not scraped again. Only the count moves: the log line, the event and the listeners need no survivor.
 */
export class FailureCountHandoff {
  private readonly claimer: FailureClaimer;
  private readonly writes = new Set<Promise<void>>();

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
  ) {
    this.claimer = new FailureClaimer(recorder, UNCOUNTED_LOG, (_, owners) => this.delayMsOf(owners));
  }

  /** Call before a failure is reported. */
  onFailure(record: JobRecord): void {
    const { context, telemetry } = this.host;
    telemetry.isFailureCountedElsewhere =
      context.shutdown.closing.aborted && !this.recorder.writer.isUnavailable;
    if (!telemetry.isFailureCountedElsewhere) return;
    const failure = uncountedOf(record);
    const write = this.post(failure)
      // the outage is logged with the run's record
      .catch(() => this.count(failure))
      .finally(() => this.writes.delete(write));
    this.writes.add(write);
  }

  /** Call after each heartbeat. */
  async countClaimed(): Promise<void> {
    for (const failure of await this.claimer.claim()) this.count(failure);
  }

  async flush(): Promise<void> {
    if (this.writes.size > 0)
      await settledWithin(this.host.context.clock, MAX_WRITE_MS, Promise.all(this.writes));
  }

  private async post(failure: UnreportedFailure): Promise<void> {
    const { logs } = this.recorder;
    await logs.addToFailures(UNCOUNTED_LOG, { type: 'failure', failure });
    if (!logs.failuresIn(UNCOUNTED_LOG).has(failureKey(failure))) this.count(failure);
  }

  private count({ job, stored, run: { outcome = 'failed' } }: UnreportedFailure): void {
    this.host.telemetry.onFailureCounted?.({ job, handler: stored?.handler, outcome });
  }

  /** A deployment replaces the newest instance last. One that has only just started may have no metrics yet. */
  private delayMsOf(owners: readonly string[]): number {
    const { membership, replica } = this.recorder;
    if (this.host.context.shutdown.closing.aborted || !membership.isSettled) return Infinity;
    if (owners.at(-1) === replica) return 0;
    return owners.includes(replica) ? FALLBACK_MS : 2 * FALLBACK_MS;
  }
}

/** Has only what a count needs. The id includes the outcome, because a run may first be reported as blocking. */
function uncountedOf({
  job,
  handler,
  id,
  outcome,
  tick,
  cause,
  attempt,
  replica,
  startedAt,
}: JobRecord): UnreportedFailure {
  const run = {
    id: `${id} ${outcome}`,
    tickMs: tick.getTime(),
    cause,
    attempt,
    replica,
    beganMs: startedAt.getTime(),
  };
  return {
    job,
    run: { ...run, ...(outcome !== 'running' && { outcome }) },
    ...(handler !== undefined && { stored: { handler } }),
  };
}
