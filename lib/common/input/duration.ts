/** Parses and validates durations. */
import { LockConfigurationError, show } from '../errors/errors.js';
import { Memo } from '../collections/memo.js';

/**
 * Integer milliseconds, or a string: `'30s'`, `'1.5 hours'`, `'1h30m'`, or an ISO 8601 duration without years
 * and months, such as `'PT30S'`. Any `string` compiles, so that the value can come from configuration; an invalid one
 * throws a `LockConfigurationError` where the option is read.
 */
export type Duration = number | string;

const UNIT_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000,
};

const SYNTAX =
  /^(-?\d*\.?\d+) *(ms|msecs?|milliseconds?|s|secs?|seconds?|m|mins?|minutes?|h|hrs?|hours?|d|days?|w|weeks?)?$/i;

/** Includes '30.000', whose dot may be meant to separate thousands. Other fractions of a millisecond are refused. */
const INTEGER = /^\s*\d{1,15}(?:\.0+)?\s*$/;
const AMOUNT = String.raw`(\d+(?:\.\d+)?)`;
/** The units that the groups of the next two patterns capture, in order. */
const DESCENDING_UNITS = ['w', 'd', 'h', 'm', 's', 'ms'];
const COMPOUND = new RegExp(`^(?=.)${DESCENDING_UNITS.map((unit) => `(?:${AMOUNT}${unit} *)?`).join('')}$`);
const ISO_8601 = new RegExp(
  `^P(?=.)(?:${AMOUNT}W)?(?:${AMOUNT}D)?(?:T(?=.)(?:${AMOUNT}H)?(?:${AMOUNT}M)?(?:${AMOUNT}S)?)?$`,
  'i',
);

/** The options of a call are read on every call. */
const parsed = new Memo(parse);

export interface DurationLimits {
  readonly minMs: number;
  readonly maxMs: number;
  /** Whether `Infinity` is accepted. */
  readonly endless?: boolean;
}

/**
 * @param option the option's name, for the error message
 * @returns integer milliseconds within the limits
 * @throws LockConfigurationError otherwise
 */
export function durationMs(option: string, value: unknown, limits: DurationLimits): number {
  const ms = typeof value === 'string' ? parsed.of(value) : value;
  if (typeof ms !== 'number' || Number.isNaN(ms)) {
    throw new LockConfigurationError(
      `${option} is ${show(value)}; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`,
    );
  }
  if (ms === Infinity && limits.endless) return ms;
  if (!Number.isInteger(ms)) {
    throw new LockConfigurationError(
      `${option} is ${show(value)}; use a finite duration, without a fraction of a millisecond.`,
    );
  }
  if (ms < limits.minMs || ms > limits.maxMs) {
    const end = limits.endless ? ', or Infinity' : '';
    const fitsAsSeconds = unitlessMs(value) === ms && ms < limits.minMs && ms * 1_000 >= limits.minMs;
    const unit = fitsAsSeconds ? ` Numbers are milliseconds; for seconds write '${ms}s'.` : '';
    throw new LockConfigurationError(
      `${option} is ${show(value)}; it must be between ${limits.minMs} ms and ${limits.maxMs} ms${end}.${unit}`,
    );
  }
  return ms;
}

/** The value of a duration that was written without a unit: a number, or the digits of an environment variable. */
export function unitlessMs(value: unknown): number | undefined {
  if (typeof value === 'number') return value;
  return typeof value === 'string' && INTEGER.test(value) ? Number(value) : undefined;
}

function parse(text: string): number {
  if (text.length > 100) return NaN;
  if (text.trim() === 'Infinity') return Infinity;
  const match = SYNTAX.exec(text.trim());
  if (!match) {
    const amounts = (COMPOUND.exec(text.trim()) ?? ISO_8601.exec(text.trim()))?.slice(1);
    return amounts
      ? DESCENDING_UNITS.reduce((sum, unit, nth) => sum + parse(`${amounts[nth] ?? 0}${unit}`), 0)
      : NaN;
  }
  const unit = (match[2] ?? 'ms').toLowerCase();
  const perUnit = unit.startsWith('ms') || unit.startsWith('milli') ? 1 : (UNIT_MS[unit.charAt(0)] ?? NaN);
  const ms = Number(match[1]) * perUnit;
  // '1.1s' is 1100.0000000000002 in floating point, and means 1100
  return Math.abs(ms - Math.round(ms)) < 1e-6 ? Math.round(ms) : ms;
}
