import type { JobState } from '../state/job-state.js';
import { coversMissedTick } from '../state/run-reasons.js';
import type { TickAccount } from './missed-ticks.js';

/** Lists the ticks up to `untilMs` that a log has not accounted for. */
type AccountOfLog = (state: JobState, untilMs: number) => TickAccount;

/**
 * Remembers the ticks that were still unaccounted for when the server lost a job's log. The new log is audited only from
 * its own start, so nothing but this instance's copy of the old one shows that they were due.
 */
export class ErasedTicks {
  /** The start of the audit as last observed. A log that was deleted before the job was registered does not count. */
  private auditedSinceMs = Infinity;
  /** One entry per loss, oldest first. */
  private losses: TickAccount[] = [];

  constructor(private readonly accountOf: AccountOfLog) {}

  /** The ticks of the oldest loss that has not been reported yet. */
  get oldest(): TickAccount | undefined {
    return this.losses[0];
  }

  /**
   * Call after each read of the log, because the records of a frequent job soon leave the history.
   *
   * @param erased the last copy of the previous log
   */
  observe(state: JobState, erased: JobState | undefined): void {
    const { plan, runs, orders } = state.data;
    if (plan?.auditedSinceMs === undefined) return;
    const isNewLog = this.auditedSinceMs < plan.auditedSinceMs;
    const isLatestCopy = (erased?.data.plan?.auditedSinceMs ?? 0) >= this.auditedSinceMs;
    if (erased && isNewLog && isLatestCopy && !erased.data.paused)
      this.losses.push(this.accountOf(erased, plan.auditedSinceMs));
    this.auditedSinceMs = plan.auditedSinceMs;
    const isRecorded = (tickMs: number): boolean =>
      [...runs, ...orders].some((run) => run.tickMs === tickMs || coversMissedTick(run, tickMs));
    this.losses = this.losses
      .map((loss) => ({ ...loss, missed: loss.missed.filter((tickMs) => !isRecorded(tickMs)) }))
      .filter(({ missed }) => missed.length > 0);
  }

  forgetOldest(): void {
    this.losses.shift();
  }
}
