/** Converts between declared schedules and their stored form, the plan. */
import type { CronOptions, Schedule } from '../../nest/internals/schedule.js';

const MAX_PREVIOUS = 6;
/** Shorter intervals are not recorded, because each run would cost two requests. */
export const MIN_RECORDED_INTERVAL_MS = 5_000;

/** The stored form of a schedule. */
export interface PlanSchedule {
  /** The pattern of a cron job; `every 5000 ms`; `once`. */
  readonly pattern: string;
  readonly timeZone?: string;
  /** The declaring instance's time zone, if `timeZone` is not set. */
  readonly systemZone?: string;
  /** When it came into force. A plan of 0.1b lacks it. */
  readonly sinceMs?: number;
  /** Whether its ticks are claimed with a lock, and all instances follow it. */
  readonly isOncePerTick?: true;
  /** Since when its instances account for every tick, whatever their decorator. A plan of 0.1 lacks it. */
  readonly auditedSinceMs?: number;
  /** Whether it belongs to a stored job, whose interval counts from `sinceMs`. */
  readonly isStored?: true;
}

export interface RetryPolicy {
  readonly times: number;
  readonly backoffMs: number;
  /** Set if the delay grows. */
  readonly maxBackoffMs?: number;
}

/** A job's options, for the console. */
export interface JobRules {
  /** `crash`: only a run whose instance died is repeated. */
  readonly retry?: RetryPolicy | 'crash';
  readonly overlap: string;
  /** Absent for the default. */
  readonly misfire?: string;
  readonly atMostMs?: number;
}

/** A job and its schedule. */
export interface JobPlan extends PlanSchedule {
  readonly job: string;
  /** The schedules that were in force before, oldest first. */
  readonly previous?: readonly PlanSchedule[];
  /** The instance that set it with `register` or `setTime`. */
  readonly setBy?: string;
  /** The user who set it with `reschedule`. */
  readonly rescheduledBy?: string;
  /** Whether it was added with `register`. */
  readonly isRegistered?: true;
  /** Those of the instance that started last. Absent from a stored job, and from a plan of 0.2 or earlier. */
  readonly rules?: JobRules;
  /**
   * Since when its rules have had no `misfire`, so that a tick without a lock of its own starts only with a confirmed
   * record. 0.13 always stores a `misfire`, and its only instance can run a tick without a record.
   */
  readonly confirmedSinceMs?: number;
}

/** The stored form of a declared schedule. */
export function planOf(job: string, schedule: Schedule, isOncePerTick: boolean): JobPlan {
  if (schedule.kind === 'timeout') return { job, pattern: 'once' };
  if (schedule.kind === 'interval')
    return { job, pattern: `every ${schedule.everyMs} ms`, ...(isOncePerTick && { isOncePerTick }) };
  const { cronTime, timeZone, utcOffset } = schedule.options;
  const zone = typeof utcOffset === 'number' ? `UTC offset ${utcOffset} min` : timeZone;
  return {
    job,
    pattern: typeof cronTime === 'string' ? cronTime : new Date(Number(cronTime)).toJSON(),
    ...(typeof zone === 'string' ? { timeZone: zone } : { systemZone: systemZone() }),
    ...(isOncePerTick && { isOncePerTick }),
  };
}

/** The inverse of {@link planOf}; undefined for intervals and timeouts. */
export function cronOptionsOf(schedule: PlanSchedule): CronOptions | undefined {
  const { pattern, timeZone = schedule.systemZone } = schedule;
  if (pattern === 'once' || pattern.startsWith('every ')) return undefined;
  const cronTime = /^\d{4}-\d\d-\d\dT/.test(pattern) ? new Date(pattern) : pattern;
  const offset = /^UTC offset (\S+) min$/.exec(timeZone ?? '')?.[1];
  return offset === undefined ? { cronTime, timeZone } : { cronTime, utcOffset: Number(offset) };
}

/** The time of a schedule with a single tick; undefined for any other. */
export function oneOffTimeOf(schedule: PlanSchedule): number | undefined {
  const cronTime = cronOptionsOf(schedule)?.cronTime;
  return cronTime instanceof Date ? cronTime.getTime() : undefined;
}

export function isOneOff(schedule: PlanSchedule): boolean {
  return oneOffTimeOf(schedule) !== undefined;
}

/** Returns the period of an interval schedule. */
export function intervalOf({ pattern }: PlanSchedule): number | undefined {
  return Number(/^every (\S+) ms$/.exec(pattern)?.[1]) || undefined;
}

/** Whether the scheduled runs of a job are recorded. Those of a stored job always are. */
export function keepsHistory(plan: PlanSchedule): boolean {
  return plan.isStored === true || (intervalOf(plan) ?? Infinity) >= MIN_RECORDED_INTERVAL_MS;
}

/** Whether a tick without a run counts as missed. */
export function isAudited(schedule: PlanSchedule): boolean {
  return schedule.isOncePerTick === true || schedule.auditedSinceMs !== undefined;
}

/** Returns the schedules that a plan's successor keeps, so that their last ticks can still be accounted for. */
export function previousOf({
  job: _job,
  setBy: _setBy,
  rules: _rules,
  confirmedSinceMs: _confirmedSinceMs,
  previous = [],
  ...schedule
}: JobPlan): PlanSchedule[] {
  return [...previous, schedule].slice(-MAX_PREVIOUS);
}

/** A stored plan without a `systemZone` matches any. */
export function isSameSchedule(a: PlanSchedule, b: PlanSchedule): boolean {
  const isSameSystem = (a.systemZone ?? b.systemZone) === (b.systemZone ?? a.systemZone);
  return a.pattern === b.pattern && a.timeZone === b.timeZone && isSameSystem;
}

let system: { readonly variable: string | undefined; readonly zone: string } | undefined;

/** Cached, because the lookup is slow. Node.js changes the zone only when `TZ` is assigned. */
export function systemZone(): string {
  const variable = process.env['TZ'];
  if (!system || system.variable !== variable)
    system = { variable, zone: Intl.DateTimeFormat().resolvedOptions().timeZone };
  return system.zone;
}
