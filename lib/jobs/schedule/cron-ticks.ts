/** Computes the ticks of declared and stored schedules. */
import { errorMessage, LockConfigurationError, show } from '../../common/errors/errors.js';
import { evictOldest } from '../../common/collections/evict-oldest.js';
import type { CronOptions, Schedule, ScheduledCall } from '../../nest/internals/schedule.js';
import { cronOptionsOf, intervalOf, systemZone, type PlanSchedule } from '../definitions/job-plan.js';
import type { JobSchedule } from '../definitions/job-schedule.js';
import { wallNowMs } from '../wall-clock.js';
import { withDaysOfCron } from './cron-days.js';
import { foreignReadingOf } from './foreign-patterns.js';
import { latestTick, type TickFinder } from './latest-tick.js';
import { patternTicks } from './pattern-ticks.js';
import { SchedulerTimers } from './scheduler-timers.js';
import { offsetsOfZone, ZoneOffsets } from './zone-offsets.js';
import { localTicksOfFields, localTicksOfPattern } from './local-ticks.js';

/** Bounds the caches, because patterns can change at run time. */
const MAX_CACHED = 10_000;
/** A direct call is attributed to a tick that is at most this old. */
const MAX_LAG_MS = 60_000;
/** For this long before and after a daylight saving change, the timers of `cron` fire too often or not at all. */
const CHANGE_MARGIN_MS = 3 * 3_600_000;
/** `?`, `#`, and `L` or `W` outside of names such as `JUL` and `WED`. */
const EXTENDED_SYNTAX = /[?#]|(?<![a-z])(L|W|LW)(?![a-z])|(sun|mon|tue|wed|thu|fri|sat)L/i;
const NO_TICKS: TickFinder = () => undefined;

/**
 * Parses with the `cron` package of the application's scheduler where it can, so that both agree. Stored jobs never do,
 * because their instances need no scheduler.
 */
export class CronTicks {
  readonly timers: SchedulerTimers;
  /** By zone and pattern. */
  private readonly finders = new Map<string, TickFinder>();
  private readonly zones = new Map<string, ZoneOffsets>();
  private january: number | undefined;

  /**
   * @param instances returns the application's current provider instances
   * @param onTimerChanged called when the user starts a disabled timer, or gives a timer another time
   */
  constructor(instances: () => Iterable<unknown>, onTimerChanged: () => void = () => undefined) {
    this.timers = new SchedulerTimers(instances, onTimerChanged);
  }

  /**
   * Returns the job's latest tick in Unix ms, or undefined if there is none within `lookBackMs` before `nowMs`.
   *
   * @throws LockConfigurationError if no scheduler runs the job
   */
  latest(schedule: Schedule, site: string, nowMs: number, lookBackMs: number): number | undefined {
    if (schedule.kind === 'timeout') return undefined;
    if (schedule.kind === 'interval') return latestTick(intervalTicks(schedule.everyMs), nowMs, lookBackMs);
    if (!this.hasJobs(site))
      throw new LockConfigurationError(
        `${site} runs once per tick, but no cron job is registered, as in onModuleInit, before the scheduler starts. To run it at startup, call JobService.trigger() in onApplicationBootstrap. If the application has started, check that ScheduleModule.forRoot() does not disable cron jobs. Nothing has run.`,
      );
    return latestTick(this.finderOf(this.timers.optionsOf(schedule)), nowMs, lookBackMs);
  }

  /** The cron tick that a call is running for; undefined if it is not known. */
  currentTick(
    { schedule, site }: Pick<ScheduledCall, 'schedule' | 'site'>,
    lookBackMs = MAX_LAG_MS,
  ): number | undefined {
    try {
      return schedule.kind === 'cron' ? this.latest(schedule, site, wallNowMs(), lookBackMs) : undefined;
    } catch {
      // called directly, without a scheduler
      return undefined;
    }
  }

  /** The ticks of a stored schedule; none if instances do not share them, or this process cannot evaluate it. */
  ticksOf(schedule: PlanSchedule): TickFinder {
    const everyMs = intervalOf(schedule);
    if (everyMs !== undefined && schedule.isStored) return intervalTicks(everyMs, schedule.sinceMs);
    if (everyMs !== undefined) return schedule.isOncePerTick ? intervalTicks(everyMs) : NO_TICKS;
    const options = cronOptionsOf(schedule);
    try {
      return options ? this.finderOf(options, schedule.isStored) : NO_TICKS;
    } catch {
      // the pattern or zone needs another release or runtime
      return NO_TICKS;
    }
  }

  /** Whether the clocks of a schedule's zone change within a few hours of a time. */
  isNearClockChange(schedule: PlanSchedule, atMs: number): boolean {
    const options = cronOptionsOf(schedule);
    return (
      options !== undefined && Math.abs(this.zoneOf(options).around(atMs).atMs - atMs) <= CHANGE_MARGIN_MS
    );
  }

  /** @throws LockConfigurationError if the schedule is invalid, or has no tick */
  validate(job: string, { cron, timeZone }: JobSchedule, isStored = false): void {
    try {
      if (this.finderOf({ cronTime: cron, timeZone }, isStored)(wallNowMs()) === undefined)
        throw new Error('it is never due');
    } catch (cause) {
      const zone = timeZone === undefined ? '' : ` in ${show(timeZone)}`;
      const [reason] = errorMessage(cause).split('\n');
      const foreign = foreignReadingOf(cron);
      const remedy =
        foreign && this.isValid(foreign.equivalent, timeZone, isStored)
          ? `. ${foreign.explanation}`
          : "; use a cron expression whose values and steps fit their fields, and an IANA time zone such as 'Asia/Singapore'.";
      throw new LockConfigurationError(
        `The schedule ${show(cron)}${zone} of ${job} is invalid (${reason})${remedy}`,
        { cause },
      );
    }
  }

  /** @throws LockConfigurationError if the application has no scheduler */
  hasJobs(site: string): boolean {
    if (this.timers.hasScheduler) return !this.timers.isEmpty;
    throw new LockConfigurationError(
      `${site} runs once per tick, but this process has no scheduler: import ScheduleModule.forRoot() of @nestjs/schedule. Nothing has run.`,
    );
  }

  private isValid(cronTime: string, timeZone: string | undefined, isStored: boolean): boolean {
    try {
      return this.finderOf({ cronTime, timeZone }, isStored)(wallNowMs()) !== undefined;
    } catch {
      return false;
    }
  }

  private finderOf(options: CronOptions, isStored = false): TickFinder {
    const { cronTime } = options;
    if (typeof cronTime !== 'string')
      return (afterMs) => (Number(cronTime) > afterMs ? Number(cronTime) : undefined);
    return cached(this.finders, `${isStored} ${zoneNameOf(options)} ${cronTime}`, () =>
      patternTicks(cronTime, this.localTicksOf(cronTime, isStored), this.zoneOf(options, isStored)),
    );
  }

  private localTicksOf(pattern: string, isStored: boolean): TickFinder {
    if (isStored || EXTENDED_SYNTAX.test(pattern)) return localTicksOfPattern(pattern);
    if (!this.timers.hasScheduler) return localTicksOfPattern(withDaysOfCron(pattern));
    const Time = this.timers.timeClass;
    // `cron` 2 counts months from 0
    this.january ??= Number(Object.keys(new Time('0 0 1 jan *', 'UTC').month)[0]);
    return localTicksOfFields(new Time(pattern, 'UTC'), this.january);
  }

  private zoneOf(options: CronOptions, isStored = false): ZoneOffsets {
    const name = zoneNameOf(options);
    return cached(this.zones, `${isStored} ${name}`, () => {
      const { utcOffset } = options;
      if (typeof utcOffset === 'number') return new ZoneOffsets(() => utcOffset);
      if (isStored || !this.timers.hasScheduler) return offsetsOfZone(name);
      // `cron` also accepts names such as `UTC+3`
      const { zone } = new this.timers.timeClass('* * * * * *', name).sendAt();
      return new ZoneOffsets((atMs) => zone.offset(atMs));
    });
  }
}

/** The multiples of the period since a time on which all instances agree. */
function intervalTicks(everyMs: number, originMs = 0): TickFinder {
  const periodMs = Math.max(1, Math.round(everyMs));
  return (afterMs) => originMs + (Math.floor((afterMs - originMs) / periodMs) + 1) * periodMs;
}

function zoneNameOf({ timeZone, utcOffset }: CronOptions): string {
  if (typeof utcOffset === 'number') return `${utcOffset} min`;
  return typeof timeZone === 'string' && timeZone !== '' ? timeZone : systemZone();
}

function cached<T>(cache: Map<string, T>, name: string, create: () => T): T {
  let value = cache.get(name);
  if (value === undefined) {
    value = create();
    cache.set(name, value);
    evictOldest(cache, MAX_CACHED);
  }
  return value;
}
