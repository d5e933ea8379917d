/** Reads and observes the timers of `@nestjs/schedule`. */
import { nextTurn } from '../../common/async/native-scheduling.js';
import { LockConfigurationError } from '../../common/errors/errors.js';
import {
  awaitsRunsAtShutdown,
  cronTimeClassOf,
  hasMethods,
  isOrchestrator,
  type CronTime,
  type CronTimeClass,
  type CronTimer,
  type Orchestrator,
} from '../../nest/internals/cron-time-class.js';
import type { CronOptions, Schedule } from '../../nest/internals/schedule.js';
import { PATCHES } from '../../nest/patching/patches.js';
import type { MethodTimer } from '../../runtime/group-work.js';
import { systemZone } from '../definitions/job-plan.js';
import { isWithinStops, type TimerStop } from '../definitions/timer-stop.js';
import { outsideOfRuns } from '../run-scope.js';
import { wallNowMs } from '../wall-clock.js';
import { TimerStops } from './timer-stops.js';
import { withTrigger } from './trigger.js';

/** The part of `SchedulerRegistry` that is used here. */
interface Registry {
  getCronJobs(): ReadonlyMap<string, CronTimer>;
  addCronJob(name: string, timer: CronTimer): void;
  getIntervals(): readonly string[];
  addInterval(name: string, timer: unknown): void;
  deleteInterval(name: string): void;
}

type CronSchedule = Extract<Schedule, { kind: 'cron' }>;

/** When a timer was first seen, and first started. */
interface TimerHistory {
  readonly addedMs: number;
  startedMs: number | undefined;
}

/**
 * Tracks when the timers of `@Cron` and `@Interval` run, by wrapping them and their registry. An application can have
 * several schedulers, one for each import of `ScheduleModule.forRoot()`, and this class covers them all.
 */
export class SchedulerTimers {
  /**
   * True while a scheduler creates its cron timers. `cron` fires a tick that it has just missed from the timer's
   * constructor, before that timer can be observed.
   */
  isMounting = false;
  /** True once a scheduler has created its timers, which it does after all `onModuleInit` hooks. */
  isMounted = false;
  private found: readonly Registry[] = [];
  private cachedTimeClass: CronTimeClass | undefined;
  private readonly histories = new WeakMap<CronTimer, TimerHistory>();
  /** The names under which the schedulers have registered the timers of each `@Cron`, by its options. */
  private readonly names = new WeakMap<object, readonly string[]>();
  private orchestrators: readonly Orchestrator[] = [];
  private readonly cronStops = new TimerStops();
  private readonly intervalStops = new TimerStops();
  private isObserving = false;
  private hasSeenCronTimer = false;
  private hasDeletedInterval = false;

  constructor(
    private readonly instances: () => Iterable<unknown>,
    private readonly onTimerChanged: () => void,
  ) {}

  get hasScheduler(): boolean {
    return this.registries.length > 0;
  }

  /** Whether Nest delays the shutdown for the `waitForCompletion` runs that its timers have started. */
  get delaysShutdown(): boolean {
    return this.orchestrators.some(awaitsRunsAtShutdown);
  }

  /** True until the scheduler has added its cron timers. */
  get isEmpty(): boolean {
    return this.registries.every((registry) => registry.getCronJobs().size === 0);
  }

  /**
   * The `CronTime` class that the application's scheduler uses, for evaluating cron expressions.
   *
   * @throws LockConfigurationError if the application has no scheduler
   */
  get timeClass(): CronTimeClass {
    this.cachedTimeClass ??=
      (this.all[0]?.cronTime.constructor as CronTimeClass | undefined) ?? cronTimeClassOf(this.instances());
    if (this.cachedTimeClass) return this.cachedTimeClass;
    throw new LockConfigurationError(
      'Cannot evaluate a cron expression, because this process has no scheduler; import ScheduleModule.forRoot() of @nestjs/schedule.',
    );
  }

  /** The current options of a timer. They may have been changed with `setTime`. */
  optionsOf(schedule: CronSchedule): CronOptions {
    const { options } = schedule;
    // Look for a timer whose time differs from the one that `@Cron` declares.
    const time = this.timersOf(schedule).find(({ cronTime }) => !isTimeOf(cronTime, options))?.cronTime;
    if (!time) return options;
    const isDefaultZone = options.timeZone === undefined && time.timeZone === systemZone();
    return {
      cronTime: time.source,
      timeZone: isDefaultZone ? undefined : time.timeZone,
      utcOffset: time.utcOffset,
    };
  }

  /** Whether all of its timers were stopped or deleted; undefined until the scheduler has started them. */
  isStopped(schedule: Schedule): boolean | undefined {
    if (schedule.kind !== 'cron') return !this.isStarted(schedule);
    if (this.isEmpty) return undefined;
    const own = this.timersOf(schedule);
    if (own.some(isActive)) return false;
    // A timer that has not started yet because of its `initialDelay` is inactive, but was not stopped.
    const isDelayed =
      Boolean(schedule.options.initialDelay) &&
      own.some((timer) => this.histories.get(timer)?.startedMs === undefined);
    return isDelayed ? undefined : true;
  }

  /**
   * Whether a schedule's timer is `running`, was `stopped` through the registry, or is `off` by its own declaration. In
   * doubt it counts as running, as it does before it is added and during its `initialDelay`.
   */
  statusOf(schedule: Schedule): ReturnType<MethodTimer['status']> {
    // A `@Timeout` fires only once. That is no reason to hold a leadership or shards, and so keep other instances from
    // doing the group's recurring work.
    if (schedule.kind === 'timeout') return 'off';
    if (schedule.kind === 'interval') return this.isIntervalDeleted(schedule.name) ? 'stopped' : 'running';
    if (!this.isCronStopped(schedule)) return 'running';
    const { disabled, cronTime } = schedule.options;
    const isOver = typeof cronTime !== 'string' && Number(cronTime) <= wallNowMs();
    return disabled === true || isOver ? 'off' : 'stopped';
  }

  /** Whether its timer is certainly running. */
  isStarted(schedule: Schedule): boolean {
    if (schedule.kind === 'timeout') return true;
    const { name } = schedule;
    if (schedule.kind === 'interval')
      return name === undefined || this.registries.some((registry) => registry.getIntervals().includes(name));
    return this.timersOf(schedule).some(isActive);
  }

  /** The times in which its timer was stopped, oldest first. */
  stopsOf(schedule: Schedule): readonly TimerStop[] {
    if (schedule.kind === 'timeout') return [];
    if (schedule.kind === 'interval') return this.intervalStops.of(schedule.name);
    const all = this.namesOf(schedule).map((name) => this.cronStops.of(name));
    // a job that has several timers counts as stopped only if each of them was
    return all.some((stops) => stops.length === 0) ? [] : (all[0] ?? []);
  }

  /** Whether a tick fell into a time in which its timer was stopped, or into its `initialDelay`. */
  wasStopped(schedule: Schedule, tickMs: number): boolean {
    if (isWithinStops(this.stopsOf(schedule), tickMs)) return true;
    if (schedule.kind !== 'cron' || !schedule.options.initialDelay) return false;
    return this.timersOf(schedule)
      .flatMap((timer) => this.histories.get(timer) ?? [])
      .some(({ addedMs, startedMs = Infinity }) => addedMs <= tickMs && tickMs <= startedMs);
  }

  /**
   * Whether a timer may be the one of this schedule. For an unnamed schedule, any timer with the same time counts,
   * because an overriding method may repeat the `@Cron` of the method that it calls.
   */
  belongsTo(timer: CronTimer, schedule: Schedule): boolean {
    if (schedule.kind !== 'cron') return false;
    if (schedule.name === undefined && isTimeOf(timer.cronTime, schedule.options)) return true;
    return this.timersOf(schedule).includes(timer);
  }

  /**
   * Postpones a call that was made while {@link isMounting} to the next turn of the event loop. Its timer can be found
   * by then, so the call is marked as a tick of that timer, like any later one.
   */
  async afterMounting<T>(schedule: CronSchedule, call: () => Promise<T>): Promise<T> {
    await nextTurn();
    const timer = this.timersOf(schedule).find(({ lastExecution }) => lastExecution);
    return withTrigger(timer && { timer }, call);
  }

  /** Wraps the schedulers' timers, and their registries so that later timers are wrapped too. Idempotent. */
  observe(): void {
    if (this.isObserving) return;
    this.isObserving = true;
    this.orchestrators = [...new Set(this.instances())].filter(isOrchestrator);
    for (const orchestrator of this.orchestrators) this.observeMounting(orchestrator);
    for (const registry of this.registries) {
      for (const [name, timer] of registry.getCronJobs()) this.observeTimer(name, timer);
      PATCHES.timers.override<Registry['addCronJob']>(registry, 'addCronJob', (add) => (name, timer) => {
        add.call(registry, name, timer);
        this.observeTimer(name, timer);
      });
      // a test's replacement of the registry may have only the methods for cron jobs
      if (hasMethods(registry, 'addInterval', 'deleteInterval')) this.observeIntervals(registry);
    }
  }

  /** Whether its timers are certainly stopped. An empty registry means that they were deleted, if it ever had any. */
  private isCronStopped(schedule: CronSchedule): boolean {
    if (this.isEmpty) return this.hasSeenCronTimer;
    return this.hasSeenCronTimer && this.isStopped(schedule) === true;
  }

  /**
   * Whether the interval was deleted. An unnamed one cannot be looked up, so it counts as deleted only when all are.
   */
  private isIntervalDeleted(name: string | undefined): boolean {
    if (!this.hasDeletedInterval) return false;
    const names = this.registries.flatMap((registry) => registry.getIntervals());
    return name === undefined ? names.length === 0 : !names.includes(name);
  }

  /** Wraps the method in which a scheduler creates its cron timers, to maintain `isMounting` and `isMounted`. */
  private observeMounting(orchestrator: Orchestrator): void {
    PATCHES.timers.override<() => void>(orchestrator, 'mountCron', (mount) => () => {
      this.isMounting = true;
      try {
        mount.call(orchestrator);
        this.isMounted = true;
      } finally {
        this.isMounting = false;
      }
    });
  }

  /** Wraps the registry's methods for intervals, to record when each one is added and deleted. */
  private observeIntervals(registry: Registry): void {
    PATCHES.timers.override<Registry['addInterval']>(registry, 'addInterval', (add) => (name, timer) => {
      add.call(registry, name, timer);
      this.intervalStops.onStarted(name);
    });
    PATCHES.timers.override<Registry['deleteInterval']>(registry, 'deleteInterval', (remove) => (name) => {
      remove.call(registry, name);
      this.hasDeletedInterval = true;
      this.intervalStops.onStopped(name);
    });
  }

  /**
   * Wraps three methods of a cron timer:
   *
   * - `start` and `stop`, to record when it was stopped.
   * - `start` also to leave the caller's async context. A timer that is restarted during a run, as by `setTime`, would
   *   otherwise inherit the run's context, and its later ticks would be taken for nested calls.
   * - `fireOnTick`, to tell ticks from direct calls.
   */
  private observeTimer(name: string, timer: CronTimer): void {
    this.hasSeenCronTimer = true;
    for (const { cronJobs } of this.orchestrators) {
      const options = cronJobs?.[name]?.options;
      if (options) this.names.set(options, [...new Set([...(this.names.get(options) ?? []), name])]);
    }
    if (isActive(timer)) this.cronStops.onStarted(name);
    if (!hasMethods(timer, 'start', 'stop', 'fireOnTick') || this.histories.has(timer)) return;
    const addedMs = wallNowMs();
    const history: TimerHistory = { addedMs, startedMs: isActive(timer) ? addedMs : undefined };
    this.histories.set(timer, history);
    let { cronTime, lastExecution } = timer;
    PATCHES.timers.override<() => void>(
      timer,
      'start',
      (start) => () =>
        outsideOfRuns(() => {
          this.cronStops.onStarted(name);
          withTrigger(undefined, () => start.call(timer));
          // Only the first start and a start with a new time change the schedule. A plain restart does not.
          if (cronTime === timer.cronTime && history.startedMs !== undefined) return;
          ({ cronTime } = timer);
          history.startedMs ??= wallNowMs();
          this.onTimerChanged();
        }),
    );
    PATCHES.timers.override<() => unknown>(timer, 'stop', (stop) => () => {
      this.cronStops.onStopped(name);
      return stop.call(timer);
    });
    PATCHES.timers.override<() => unknown>(timer, 'fireOnTick', (fireOnTick) => () => {
      // `cron` sets `lastExecution` just before it fires a tick. A user's own call of `fireOnTick()` does not.
      const isDue = timer.lastExecution !== lastExecution;
      ({ lastExecution } = timer);
      return withTrigger(isDue ? { timer } : undefined, () => fireOnTick.call(timer));
    });
  }

  private get all(): CronTimer[] {
    return this.registries.flatMap((registry) => [...registry.getCronJobs().values()]);
  }

  private namesOf({ name, options }: CronSchedule): readonly string[] {
    return name === undefined ? (this.names.get(options) ?? []) : [name];
  }

  /** Returns the timers that are registered for a `@Cron`, in all schedulers. */
  private timersOf(schedule: CronSchedule): CronTimer[] {
    return this.namesOf(schedule).flatMap((name) =>
      this.registries.flatMap((registry) => registry.getCronJobs().get(name) ?? []),
    );
  }

  private get registries(): readonly Registry[] {
    if (this.found.length === 0)
      this.found = [...new Set(this.instances())].filter((instance): instance is Registry =>
        hasMethods(instance, 'getCronJobs', 'addCronJob'),
      );
    return this.found;
  }
}

function isActive(timer: CronTimer): boolean {
  return (timer.isActive ?? timer.running) !== false;
}

/** Whether a timer's time is the one that these `@Cron` options declare, in the same time zone. */
function isTimeOf(time: CronTime, { cronTime, timeZone, utcOffset }: CronOptions): boolean {
  if (time.realDate === true ? Number(time.source) !== Number(cronTime) : time.source !== cronTime)
    return false;
  if (utcOffset !== undefined && utcOffset !== null) return time.utcOffset === utcOffset;
  return time.utcOffset === undefined && (time.timeZone ?? systemZone()) === (timeZone ?? systemZone());
}
