import type { FailureLog } from '../job-log-store.js';
import { HANDLER_LABEL } from '../membership.js';
import type { RunRecorder } from '../run-recorder.js';
import { failureKey, type UnreportedFailure } from '../state/unreported-state.js';

const MAX_CLAIMS_PER_HEARTBEAT = 200;

/**
 * How long this instance leaves a failure to better suited ones.
 *
 * @param owners the live instances with its job or handler, oldest first
 */
export type ClaimDelay = (failure: UnreportedFailure, owners: readonly string[]) => number;

/** Claims the failures in a log, so that one instance handles each. It reads the log only when the change log names it. */
export class FailureClaimer {
  private changeCount = 0;
  /** The failures whose claims have been sent, by key. They stay here if the response is lost. */
  private readonly claimed = new Map<string, UnreportedFailure>();

  constructor(
    private readonly recorder: RunRecorder,
    private readonly log: FailureLog,
    private readonly delayMsOf: ClaimDelay,
  ) {}

  /** Call after each heartbeat. Returns the failures that this instance has won. */
  async claim(): Promise<UnreportedFailure[]> {
    const { log } = this;
    const { logs, replica } = this.recorder;
    const { count } = logs.changes;
    const isChanged = logs.changes.since(this.changeCount)?.includes(log) ?? true;
    if (isChanged || logs.failuresIn(log).waiting.length > 0) await logs.readFailures(log);
    this.changeCount = count;
    const own = logs
      .failuresIn(log)
      .waiting.filter(
        (failure) => logs.nowMs - failure.atMs >= this.delayMsOf(failure, this.ownersOf(failure)),
      )
      .slice(0, MAX_CLAIMS_PER_HEARTBEAT);
    for (const failure of own) this.claimed.set(failureKey(failure), failure);
    if (own.length > 0)
      await logs.addToFailures(log, { type: 'claim', keys: own.map(failureKey), by: replica });
    const won = [...this.claimed].filter(([key]) => logs.failuresIn(log).claimantOf(key) === replica);
    this.claimed.clear();
    return won.map(([, failure]) => failure);
  }

  private ownersOf({ job, stored }: UnreportedFailure): readonly string[] {
    const { replicas, nowMs } = this.recorder.logs;
    return replicas.withJob(stored ? HANDLER_LABEL + stored.handler : job, nowMs);
  }
}
