import { WarnOnce } from '../common/errors/warn-once.js';

/** The timer of a scheduled method. */
export interface MethodTimer {
  /** `Reports.nightly`, for messages. */
  readonly site: string;
  /** Nest creates no timer for a request-scoped class. That looks like a stop, but has its own warning at startup. */
  readonly isRequestScoped?: boolean;
  /** `stopped`: through `SchedulerRegistry`. `off`: it is disabled in the code, is a `@Timeout`, or its only time has passed. */
  status(): 'running' | 'stopped' | 'off';
}

/**
 * The work that this instance does in an election or shard group. An instance that holds the leadership or shards
 * without doing their work keeps the other instances from doing it.
 */
export class GroupWork {
  /** Whether some of the work needs no timer, such as a route or an `@OnElected` method. */
  hasUnscheduled = false;
  /** Whether the group guards any method or function. */
  hasMethods = false;
  /** The scheduled methods that no scheduler runs in this process, until a warning has named them. */
  readonly withoutScheduler = new Set<string>();
  private readonly timers: MethodTimer[] = [];
  private readonly calls = new Set<Promise<unknown>>();
  private readonly reported = new WarnOnce();
  private stoppedAtLastPoll: readonly string[] = [];

  /** @param timer undefined if the method is not scheduled */
  addMethod(timer: MethodTimer | undefined): void {
    this.hasMethods = true;
    if (timer) this.timers.push(timer);
    else this.hasUnscheduled = true;
    if (timer?.isRequestScoped) this.markReported([timer.site]);
  }

  get hasTimers(): boolean {
    return this.timers.length > 0;
  }

  get hasCalls(): boolean {
    return this.calls.size > 0;
  }

  private get stoppedSites(): string[] {
    return this.timers.filter((timer) => timer.status() === 'stopped').map(({ site }) => site);
  }

  /** Whether stopped timers have left this instance without work to start. */
  get isIdle(): boolean {
    if (this.hasUnscheduled || this.timers.some((timer) => timer.status() === 'running')) return false;
    return this.stoppedSites.length > 0;
  }

  /**
   * Returns the methods whose timers are stopped beside other work, and were so at the previous poll too. A timer may
   * be stopped briefly, as until an `@OnElected` method starts it.
   */
  unreportedStops(): string[] {
    const before = this.stoppedAtLastPoll;
    this.stoppedAtLastPoll = this.isIdle ? [] : this.stoppedSites;
    return this.stoppedAtLastPoll.filter(
      (site) => before.includes(site) && !this.reported.isSuppressed(site),
    );
  }

  markReported(sites: readonly string[]): void {
    for (const site of sites) this.reported.markIfNew(site);
  }

  /** Counts a call of a guarded method until it settles. */
  track<T>(call: Promise<T>): Promise<T> {
    const done = (): void => void this.calls.delete(call);
    this.calls.add(call);
    call.then(done, done);
    return call;
  }

  /** Resolves when no call is in progress. */
  async callsEnded(): Promise<void> {
    while (this.hasCalls) await Promise.allSettled(this.calls);
  }
}
