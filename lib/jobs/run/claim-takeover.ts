import { withJitter } from '../../common/time/backoff.js';
import { describeError } from '../../common/errors/describe-error.js';
import { quote } from '../../common/errors/errors.js';
import { pause } from '../../common/time/timeouts.js';
import type { HeldLease } from '../../core/lease/lease.js';
import type { Refusal } from '../../nest/methods/job-tracker.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { tickKey } from '../definitions/tick-key.js';
import { timeLeftMs, type TickSettings } from '../definitions/tick-settings.js';

/** The limit on remote runs monitored for crashes. Further ones are left to other instances. */
const MAX_WATCHED = 1_000;
const MIN_GRACE_MS = 100;

/** A claim that was not granted. If the holder's run may have to be taken over, `runsForMs` is the rest of its lease. */
export type DeniedClaim = Refusal & { readonly runsForMs?: number | undefined };

interface WatchedTick {
  readonly site: string;
  readonly settings: TickSettings;
  readonly tickMs: number;
  readonly claim: () => Promise<HeldLease | DeniedClaim>;
  readonly run: (lease: HeldLease) => Promise<unknown>;
}

/** Implements `onCrash: 'retry'` for the instances that have lost a claim: they run the tick if its holder crashes. */
export class ClaimTakeover {
  private watched = 0;

  constructor(private readonly context: RuntimeContext) {}

  /** Claims the tick whenever the holder's lease would expire, until its run has ended or the tick is too late. */
  async watch({ site, settings, tickMs, claim, run }: WatchedTick, denied: DeniedClaim): Promise<void> {
    if (this.watched >= MAX_WATCHED) return;
    this.watched++;
    const { clock, log, shutdown } = this.context;
    const key = quote(tickKey(settings.job, tickMs));
    const maxGraceMs = Math.max(MIN_GRACE_MS, settings.ttlMs / 10);
    try {
      for (let leftMs = denied.runsForMs; leftMs !== undefined;) {
        const graceMs = Math.min(maxGraceMs, timeLeftMs(settings, tickMs) - leftMs);
        if (graceMs <= 0) return;
        // All monitoring instances see the same expiry, so they wait with jitter.
        await pause(clock, leftMs + withJitter(graceMs), shutdown.closing);
        if (shutdown.closing.aborted || timeLeftMs(settings, tickMs) < 0) return;
        leftMs = await shutdown.track(async () => {
          const outcome = await claim();
          if ('why' in outcome) return outcome.runsForMs;
          log.warn(`${site} is run again (${key}): the instance that ran it stopped renewing its lease.`);
          await run(outcome);
          return undefined;
        });
      }
    } catch (error) {
      // No caller awaits this run, so its error is logged here.
      log.warn(`${site} (${key}) failed: ${describeError(error).error}`);
    } finally {
      this.watched--;
    }
  }
}
