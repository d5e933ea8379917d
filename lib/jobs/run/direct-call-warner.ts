import { quote } from '../../common/errors/errors.js';
import { WarnOnce } from '../../common/errors/warn-once.js';
import { guardsOf } from '../../nest/discovery/guard-record.js';
import { methodLabel } from '../../nest/discovery/method-label.js';
import type { ScheduledCall } from '../../nest/internals/schedule.js';
import { runStorage } from '../../nest/methods/run-storage.js';
import { currentRoute } from '../../nest/handlers/route-calls.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { TickCall } from '../definitions/tick-call.js';
import { isInTick } from '../schedule/trigger.js';
import { wallNowMs } from '../wall-clock.js';

/** The calls of a shorter interval can arrive together, as after the wait for a first election. */
const MIN_INTERVAL_MS = 5_000;

/** Warns once per job when the application calls a scheduled method itself, and the call does nothing. */
export class DirectCallWarner {
  private readonly warned = new WarnOnce();
  private readonly createdMs = wallNowMs();
  /** By job, for intervals. */
  private readonly lastSkipsMs = new Map<string, number>();

  constructor(private readonly context: Pick<RuntimeContext, 'log' | 'startup' | 'shutdown'>) {}

  /** Call when a call of `@OncePerTick` that no cron timer has made is skipped. */
  onSkipped({ site, schedule, settings: { job } }: TickCall, why: string): void {
    if (schedule.kind === 'interval' && !this.isTooEarly(job, schedule.everyMs)) return;
    this.warn(site, job, `@OncePerTick counts such a call as the latest tick, and ${why}`);
  }

  /**
   * Call when a call of `@LeaderOnly` or `@Sharded` begins. Returns the warning for a skip if a listener or timer of a
   * route has made the call. Any other caller may run on every instance, so that one of them does the work. So may a
   * cron timer that a route has restarted.
   */
  warningFor(call: ScheduledCall): ((why: string) => void) | undefined {
    if (!currentRoute() || isInJob()) return undefined;
    return (why) => this.warn(call.site, jobNameOf(call), why);
  }

  /**
   * Whether the application is bootstrapping, and no timer can have made the call. Only cron timers mark their calls, but
   * an interval does not fire before its first period has passed.
   */
  isStartupCall({ schedule }: ScheduledCall): boolean {
    if (!this.context.startup.isBootstrapping || isInJob()) return false;
    if (schedule.kind === 'interval') return wallNowMs() - this.createdMs < schedule.everyMs / 2;
    return schedule.kind === 'cron';
  }

  private warn(site: string, job: string, why: string): void {
    const { log, shutdown } = this.context;
    if (shutdown.closing.aborted || !this.warned.markIfNew(job)) return;
    log.warn(
      `${site} was called directly and did not run: ${why}. To run it now, call JobService.trigger(${quote(job)}).`,
    );
  }

  /** The scheduler's calls of an interval carry no mark, but they are a whole period apart. */
  private isTooEarly(job: string, everyMs: number): boolean {
    const sinceMs = wallNowMs() - (this.lastSkipsMs.get(job) ?? this.createdMs);
    this.lastSkipsMs.set(job, wallNowMs());
    return everyMs >= MIN_INTERVAL_MS && sinceMs >= 0 && sinceMs <= everyMs / 2;
  }
}

function isInJob(): boolean {
  return isInTick() || Boolean(runStorage.getStore());
}

/** Does not use the registry, because a process without a scheduler can call a job that only other processes have. */
export function jobNameOf({ site, self, property }: ScheduledCall): string {
  if (property === undefined) return site;
  const perTick = guardsOf(self).find((one) => one.kind === 'once-per-tick' && one.property === property);
  return perTick?.subjectOf?.(self) ?? methodLabel(self, property);
}
