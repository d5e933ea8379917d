import { LockConfigurationError } from '../seam/errors.js';
import type { Schedule } from '../locks/schedule.js';
import { TickSeries } from './tick-series.js';

/** The parts of a `CronTime` of the package `cron` that we use; it is no dependency of ours. */
interface CronTime {
  readonly source: unknown;
  readonly realDate?: boolean;
  readonly timeZone?: string | undefined;
  readonly utcOffset?: number | undefined;
  /** The hours of its pattern. */
  readonly hour?: Readonly<Record<number, boolean>>;
  getNextDateFrom(start: Date, timeZone?: string): LocalTime;
}

/** A time in the zone of its job. */
interface LocalTime {
  readonly hour: number;
  /** From UTC, in minutes. */
  readonly offset: number;
  toMillis(): number;
  minus(span: { readonly minutes: number }): LocalTime;
}

/** Those of the `SchedulerRegistry` of `@nestjs/schedule`. */
interface Registry {
  getCronJobs(): ReadonlyMap<string, { readonly cronTime: CronTime; readonly isActive?: boolean }>;
}

type CronSchedule = Extract<Schedule, { kind: 'cron' }>;

/** Jobs may be given ever new patterns at run time. */
const MOST_SERIES = 1_000;

/**
 * The nominal times of cron jobs, by the very code that fires them: time zone, daylight saving and all its other
 * notions of a pattern are those of the package `cron`, which `@nestjs/schedule` brings along.
 */
export class CronTicks {
  private knownRegistry: Registry | undefined;
  /** By pattern and zone. */
  private readonly series = new Map<string, TickSeries>();
  /** Of jobs without a name, by what their decorators say. */
  private readonly times = new WeakMap<CronSchedule['options'], CronTime>();

  /** @param instances everything that the application is made of, each time it is asked for */
  constructor(private readonly instances: () => Iterable<unknown>) {}

  /**
   * The latest time for which the job was to be fired, in ms since 1970; undefined when there is none within
   * `lookBackMs` before `nowMs`.
   *
   * @throws LockConfigurationError when nothing fires the job
   */
  latest(schedule: CronSchedule, site: string, nowMs: number, lookBackMs: number): number | undefined {
    const time = this.timeOf(schedule, site);
    if (time.realDate === true) {
      const atMs = Number(time.source);
      return atMs <= nowMs && nowMs - atMs <= lookBackMs ? atMs : undefined;
    }
    return this.seriesOf(time).latest(nowMs, lookBackMs);
  }

  /** The first time after another one for which the job is to be fired; undefined when there is none. */
  next(schedule: CronSchedule, site: string, afterMs: number): number | undefined {
    const time = this.timeOf(schedule, site);
    if (time.realDate !== true) return laterTick(time, zoneOf(time), afterMs);
    const atMs = Number(time.source);
    return atMs > afterMs ? atMs : undefined;
  }

  /** Whether all of its timers were stopped, or taken from the registry; undefined before there are any. */
  isStopped({ name, options }: CronSchedule, site: string): boolean | undefined {
    const jobs = this.registry(site).getCronJobs();
    if (jobs.size === 0) return undefined;
    const named = name === undefined ? undefined : jobs.get(name);
    const own = named ? [named] : [...jobs.values()].filter(({ cronTime }) => isTimeOf(cronTime, options));
    return own.every(({ isActive }) => isActive === false);
  }

  /** @throws LockConfigurationError when nothing fires the job */
  hasJobs(site: string): boolean {
    return this.registry(site).getCronJobs().size > 0;
  }

  private seriesOf(time: CronTime): TickSeries {
    const zone = zoneOf(time);
    const name = `${zone} ${String(time.source)}`;
    let series = this.series.get(name);
    if (!series) {
      series = new TickSeries((afterMs) => nextTick(time, zone, afterMs));
      if (this.series.size >= MOST_SERIES) this.series.clear();
      this.series.set(name, series);
    }
    return series;
  }

  /** By its name, because a named job may have been given another time since; else any with the same pattern and zone. */
  private timeOf({ name, options }: CronSchedule, site: string): CronTime {
    const named = name === undefined ? undefined : this.registry(site).getCronJobs().get(name);
    if (named) return named.cronTime;
    const time = this.times.get(options) ?? this.timeLike(options, site);
    this.times.set(options, time);
    return time;
  }

  private timeLike(options: CronSchedule['options'], site: string): CronTime {
    let sample: CronTime | undefined;
    for (const { cronTime } of this.registry(site).getCronJobs().values()) {
      if (isTimeOf(cronTime, options)) return cronTime;
      sample ??= cronTime;
    }
    if (sample) return another(sample, options);
    throw new LockConfigurationError(
      `${site} runs once per tick, but no cron job is registered: check that ScheduleModule.forRoot() does not disable cron jobs and that the application has started. Nothing has run.`,
    );
  }

  private registry(site: string): Registry {
    if (this.knownRegistry) return this.knownRegistry;
    for (const instance of this.instances()) if (isRegistry(instance)) return (this.knownRegistry = instance);
    throw new LockConfigurationError(
      `${site} runs once per tick, but this process has no scheduler: import ScheduleModule.forRoot() of @nestjs/schedule. Nothing has run.`,
    );
  }
}

/** Behind a missing time there may be a tick for it for so long. */
const GAP_MINUTES = 61;
const LONGEST_CIRCLE_MS = 3 * 3_600_000;
const CIRCLE_STEP_MS = 600_000;
/** `cron` is known for one tick too many. */
const MOST_FALSE = 3;

/**
 * On the day on which clocks are changed, `cron` also fires some jobs before the hour of their pattern. That is no tick. One
 * that has no hour on that day, because clocks are set forward, comes behind the gap.
 */
function nextTick(time: CronTime, zone: string, afterMs: number): number {
  let next = time.getNextDateFrom(new Date(afterMs), zone);
  for (let nth = 0; nth < MOST_FALSE && isFalse(time, next); nth++)
    next = time.getNextDateFrom(new Date(next.toMillis()), zone);
  return next.toMillis();
}

/** Where clocks are set back, `cron` may go back as well, and in circles; whoever goes from tick to tick must not. */
function laterTick(time: CronTime, zone: string, afterMs: number): number | undefined {
  for (let fromMs = afterMs; fromMs <= afterMs + LONGEST_CIRCLE_MS; fromMs += CIRCLE_STEP_MS) {
    const tickMs = nextTick(time, zone, fromMs);
    if (tickMs > afterMs) return tickMs;
  }
  return undefined;
}

function isFalse({ hour }: CronTime, tick: LocalTime): boolean {
  return hour !== undefined && !hour[tick.hour] && tick.minus({ minutes: GAP_MINUTES }).offset >= tick.offset;
}

function isRegistry(value: unknown): value is Registry {
  if (typeof value !== 'object' || value === null) return false;
  try {
    const { getCronJobs, addCronJob } = value as { getCronJobs?: unknown; addCronJob?: unknown };
    return typeof getCronJobs === 'function' && typeof addCronJob === 'function';
  } catch {
    // a stand-in for what there is in a request only, and that says so
    return false;
  }
}

function isTimeOf(time: CronTime, { cronTime, timeZone, utcOffset }: CronSchedule['options']): boolean {
  if (time.source !== cronTime) return false;
  if (utcOffset !== undefined && utcOffset !== null) return time.utcOffset === utcOffset;
  return time.utcOffset === undefined && time.timeZone === (timeZone ?? systemZone());
}

/** A time of the same make, for a job that has been taken from the registry meanwhile. */
function another(sample: CronTime, { cronTime, timeZone, utcOffset }: CronSchedule['options']): CronTime {
  const { constructor } = sample as unknown as {
    readonly constructor: new (source: unknown, timeZone: unknown, utcOffset: unknown) => CronTime;
  };
  return new constructor(cronTime, timeZone, utcOffset);
}

function zoneOf({ timeZone, utcOffset }: CronTime): string {
  if (utcOffset === undefined) return timeZone ?? systemZone();
  const minutes = Math.abs(utcOffset);
  const part = (count: number): string => String(count).padStart(2, '0');
  return `UTC${utcOffset < 0 ? '-' : '+'}${part(Math.trunc(minutes / 60))}:${part(minutes % 60)}`;
}

function systemZone(): string {
  return Intl.DateTimeFormat().resolvedOptions().timeZone;
}
