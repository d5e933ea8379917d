import { CombinedSignal } from '../../common/async/abort.js';
import { LockTimeoutError } from '../../common/errors/errors.js';
import { retry } from '../../common/time/retry.js';
import type { HeldLease } from '../../core/lease/lease.js';
import { CLOSING, type ClaimedRun, type Refusal } from '../../nest/methods/job-tracker.js';
import type { LeaseSource } from '../../runtime/lease-source.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { overlapKey } from '../definitions/tick-key.js';
import type { TickSettings } from '../definitions/tick-settings.js';
import { currentRunScope } from '../run-scope.js';
import { outlastingLeaseMs } from '../../spi/failover.js';

const BACKOFF = { initialMs: 100, maxMs: 1_000 };

/** Implements the `overlap` option with one lock per job. */
export class OverlapGuard {
  constructor(
    private readonly context: RuntimeContext,
    private readonly leases: LeaseSource,
  ) {}

  /**
   * Returns the lock, or the reason to skip the run. Retries and catch-up runs wait even under `skip`, because they
   * make up for an earlier tick.
   *
   * @param cancelled ends the wait with its reason
   */
  async acquire(
    { job, overlap }: TickSettings,
    run: ClaimedRun,
    cancelled: AbortSignal,
  ): Promise<HeldLease | Refusal> {
    const { closing } = this.context.shutdown;
    const cause = currentRunScope()?.order.cause;
    const waits = overlap === 'queue' || cause === 'retry' || cause === 'misfire';
    const end = new CombinedSignal(closing.aborted || !waits ? [cancelled] : [cancelled, closing]);
    const options = {
      wait: waits && !closing.aborted ? Infinity : 0,
      signal: end.signal,
      pattern: overlapKey(job),
    };
    // in a cluster, this lock may be on a server that is failing over while the tick's is not
    const { clock, server } = this.context;
    const policy = {
      clock,
      backoff: BACKOFF,
      budgetMs: outlastingLeaseMs(0, server.settings),
      signal: closing,
    };
    run.isWaiting = waits;
    try {
      return await retry(policy, () => this.leases.acquire(overlapKey(job), options));
    } catch (error) {
      if (!(error instanceof LockTimeoutError) && error !== closing.reason) throw error;
      return waits ? CLOSING : { why: 'an earlier run is still in progress', code: 'overlap' };
    } finally {
      run.isWaiting = false;
      end.end();
    }
  }
}
