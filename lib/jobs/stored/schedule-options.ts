/** The options of `JobService.schedule` and their validation. */
import { types } from 'node:util';
import { durationMs, type Duration } from '../../common/input/duration.js';
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import { losslessJson } from '../../common/json/lossless-json.js';
import { readOptions } from '../../common/input/option-checks.js';
import { optionNames } from '../../common/input/option-names.js';
import type { JobTransactionOption } from '../changes/change-options.js';
import type { JobPolicy } from '../definitions/job-definition.js';
import { systemZone, type PlanSchedule } from '../definitions/job-plan.js';
import { checkSchedule } from '../definitions/job-schedule.js';
import { tickSettings, type JobOverlap, type OncePerTickOptions } from '../definitions/tick-settings.js';
import type { CronTicks } from '../schedule/cron-ticks.js';
import { patternToStore } from '../schedule/pattern-review.js';

/** A stored job. Give exactly one of `cron`, `every` and `at`. */
export interface ScheduleOptions
  extends Pick<OncePerTickOptions, 'retry' | 'overlap' | 'atMost' | 'onCrash'>, JobTransactionOption {
  /** The name given to `@JobHandler`. */
  readonly handler: string;
  /** A cron expression, which may use `L`, `W`, `#` and `?`. Sunday is 0 or 7, and six fields start with the second. */
  readonly cron?: string | undefined;
  /** The IANA time zone of `cron`. Default: that of the process that creates the job. */
  readonly timeZone?: string | undefined;
  /** A period of at least a second, counted from when it is set. */
  readonly every?: Duration | undefined;
  /** The time of a one-off job, as a `Date`, Unix ms, or an ISO 8601 string with an offset. A past one is due at once. */
  readonly at?: Date | number | string | undefined;
  /** JSON of up to 16 kB for the handler. */
  readonly data?: unknown;
  /**
   * Handling of ticks that are over five minutes late. `last` (default) runs the latest and reports the others, `all`
   * runs up to 100, and `skip` reports them all.
   *
   * Overdue ticks run one after another if each run is shorter than the time between two ticks, except with `all`.
   *
   * If a job is paused while it is behind, `resume` catches up the ticks that were due before the pause: the latest
   * one with `last`, up to 100 with `all`, and none with `skip`. The others are skipped, like the ticks of the
   * pause.
   */
  readonly misfire?: 'skip' | 'last' | 'all';
}

/** The stored form of the options. */
export interface StoredDefinition {
  readonly handler: string;
  readonly schedule: PlanSchedule;
  /** JSON. */
  readonly data?: string;
  readonly policy: JobPolicy;
  readonly overlap: JobOverlap;
}

const OPTIONS = optionNames<ScheduleOptions>({
  handler: true,
  cron: true,
  timeZone: true,
  every: true,
  at: true,
  data: true,
  transaction: true,
  retry: true,
  overlap: true,
  atMost: true,
  onCrash: true,
  misfire: true,
});
const MAX_DATA_BYTES = 16_384;
const EVERY = { minMs: 1_000, maxMs: 3_660 * 86_400_000 };
/** Earlier numbers are probably Unix seconds. */
const EARLIEST_MS = Date.UTC(2000, 0);
const LATEST_MS = Date.UTC(10_000, 0);
const ISO_TIME = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:?\d\d)$/i;

/**
 * Returns the definition of a job that is not stored yet.
 *
 * @throws LockConfigurationError if an argument is invalid
 */
export function storedDefinitionOf(
  name: string,
  options: ScheduleOptions,
  times: CronTicks,
): StoredDefinition {
  return withPatternToStore(name, definitionAsWritten(name, options, times), []);
}

/** See {@link patternToStore}. */
export function withPatternToStore(
  name: string,
  written: StoredDefinition,
  current: readonly string[],
): StoredDefinition {
  const { schedule } = written;
  return { ...written, schedule: { ...schedule, pattern: patternToStore(name, schedule.pattern, current) } };
}

/** @throws LockConfigurationError if an argument is invalid */
export function definitionAsWritten(
  name: string,
  options: ScheduleOptions,
  times: CronTicks,
): StoredDefinition {
  if (!isStoredName(name))
    throw new LockConfigurationError(
      `The job name is ${show(name)}; expected text of 1 to 150 characters, such as 'report:42'.`,
    );
  if (typeof options !== 'object' || options === null)
    throw new LockConfigurationError(
      `The options of ${name} are ${show(options)}; expected an object such as { handler: 'report', cron: '0 9 * * 1' }.`,
    );
  options = readOptions(`option of the job ${name}`, options, OPTIONS);
  const {
    handler,
    cron: _cron,
    timeZone: _zone,
    every: _every,
    at: _at,
    transaction: _transaction,
    data,
    misfire = 'last',
    ...rest
  } = options;
  const { policy, overlap = 'allow' } = tickSettings({ ...rest, misfire }, name);
  const { keepMs: _keep, place: _place, ...stored } = policy;
  const refusal = `The data of the job ${name} cannot be stored`;
  return {
    handler: checkHandlerName(handler, `handler of ${name}`),
    schedule: scheduleOf(name, options, times),
    ...(data !== undefined && { data: losslessJson(data, MAX_DATA_BYTES, refusal) }),
    policy: stored,
    overlap,
  };
}

/** Whether every store can hold the text: it has no NUL and no unpaired surrogate. */
export function isStoredName(name: unknown): name is string {
  return (
    typeof name === 'string' && name.length <= 150 && /^\P{Surrogate}+$/u.test(name) && !name.includes('\0')
  );
}

export function isHandlerName(name: unknown): name is string {
  return typeof name === 'string' && /^[\x21-\x7e]{1,100}$/.test(name);
}

/** @throws LockConfigurationError if the name is invalid */
export function checkHandlerName(name: unknown, what: string): string {
  if (isHandlerName(name)) return name;
  throw new LockConfigurationError(
    `${what} is ${show(name)}; expected a name of 1 to 100 ASCII characters without spaces, such as 'report'.`,
  );
}

function scheduleOf(
  name: string,
  { cron, timeZone, every, at }: ScheduleOptions,
  times: CronTicks,
): PlanSchedule {
  const given = Object.entries({ cron, every, at }).flatMap(([key, value]) =>
    value === undefined ? [] : key,
  );
  if (given.length !== 1)
    throw new LockConfigurationError(
      `${name} has ${given.length === 0 ? 'no schedule' : given.join(' and ')}; give exactly one of cron, every and at.`,
    );
  if (cron !== undefined) {
    checkSchedule(name, { cron, timeZone });
    times.validate(name, { cron, timeZone }, true);
    return { pattern: cron, ...(timeZone === undefined ? { systemZone: systemZone() } : { timeZone }) };
  }
  if (timeZone !== undefined)
    throw new LockConfigurationError(
      `timeZone of ${name} has no effect with ${given[0]}; remove it, or use cron.`,
    );
  if (every !== undefined) return { pattern: `every ${durationMs(`every of ${name}`, every, EVERY)} ms` };
  const atMs = timeOf(at);
  if (atMs >= EARLIEST_MS && atMs < LATEST_MS) return { pattern: new Date(atMs).toISOString() };
  throw new LockConfigurationError(
    `at of ${name} is ${show(at)}; expected a Date, Unix milliseconds or a string such as '2030-01-31T09:00:00Z', from the year 2000 on.`,
  );
}

function timeOf(at: unknown): number {
  if (typeof at === 'number' || types.isDate(at)) return Number(at);
  const day = typeof at === 'string' ? ISO_TIME.exec(at)?.[1] : undefined;
  // `Date` would take February 30 for a day in March
  return day !== undefined && new Date(day).toJSON()?.startsWith(day) ? Date.parse(String(at)) : NaN;
}
