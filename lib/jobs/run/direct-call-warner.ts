import { quote } from '../../common/errors.js';
import { WarnOnce } from '../../common/warn-once.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { TickCall } from '../definitions/tick-call.js';
import { wallNowMs } from '../wall-clock.js';

/** The calls of a shorter interval can arrive together, as after the wait for a first election. */
const MIN_INTERVAL_MS = 5_000;

/** Warns once per job when the application calls a once-per-tick method itself, and the call does nothing. */
export class DirectCallWarner {
  private readonly warned = new WarnOnce();
  private readonly createdMs = wallNowMs();
  /** By job, for intervals. */
  private readonly lastSkipsMs = new Map<string, number>();

  constructor(private readonly context: Pick<RuntimeContext, 'log' | 'shutdown'>) {}

  /** Call when a call that no cron timer has made is skipped. */
  onSkipped({ site, schedule, settings: { job } }: TickCall, why: string): void {
    const { log, shutdown } = this.context;
    if (this.warned.isSuppressed(job) || shutdown.closing.aborted) return;
    if (schedule.kind === 'interval' && !this.isTooEarly(job, schedule.everyMs)) return;
    this.warned.admit(job);
    log.warn(
      `${site} was called directly and did not run: @OncePerTick counts such a call as the latest tick, and ${why}. To run it now, call JobService.trigger(${quote(job)}).`,
    );
  }

  /** The scheduler's calls of an interval carry no mark, but they are a whole period apart. */
  private isTooEarly(job: string, everyMs: number): boolean {
    const sinceMs = wallNowMs() - (this.lastSkipsMs.get(job) ?? this.createdMs);
    this.lastSkipsMs.set(job, wallNowMs());
    return everyMs >= MIN_INTERVAL_MS && sinceMs >= 0 && sinceMs <= everyMs / 2;
  }
}
