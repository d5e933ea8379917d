/**
 * Recognizes cron patterns that were written for AWS EventBridge or for Quartz, whose parser xxl-job uses too.
 *
 * |        | Fields                                            | Sunday |
 * | ------ | ------------------------------------------------- | ------ |
 * | Here   | [second] minute hour day month weekday [year]     | 0 or 7 |
 * | Quartz | second minute hour day month weekday [year]       | 1      |
 * | AWS    | minute hour day month weekday year                | 1      |
 *
 * Both require a `?` for either the day or the weekday, so its position tells them apart. Spring accepts the six fields
 * of Quartz with our weekdays, which leaves those ambiguous.
 */
import { show } from '../../common/errors/errors.js';

const WEEKDAYS = ['SUN', 'MON', 'TUE', 'WED', 'THU', 'FRI', 'SAT'];
const WEEKDAY_ITEM = /^([1-7]|[A-Z]{3})(?:-([1-7]|[A-Z]{3}))?(?:\/([1-7]))?(L|#[1-5])?$/;

/** The meaning of a pattern in another scheduler, where that differs from its meaning here. */
export interface ForeignReading {
  /** The pattern that has that meaning here. */
  readonly equivalent: string;
  /** Whether only that scheduler writes this form. */
  readonly isCertain: boolean;
  /** The difference and the remedy, as a sentence. */
  readonly explanation: string;
}

export function foreignReadingOf(pattern: string): ForeignReading | undefined {
  const wrapped = /^cron\((.*)\)$/.exec(pattern.trim())?.[1];
  const fields = (wrapped ?? pattern).trim().split(/\s+/);
  const position = fields.indexOf('?');
  if (position !== fields.lastIndexOf('?')) return undefined;
  if (fields.length === 6 && (position === 2 || position === 4)) return awsReadingOf(fields);
  return (fields.length === 6 || fields.length === 7) && position === 3 ? quartzReadingOf(fields) : undefined;
}

function awsReadingOf(fields: readonly string[]): ForeignReading {
  const [minute, hour = '', day, month, weekday = '', year] = fields;
  const common = [minute, splitAtMidnight(hour), day, month, namedWeekdays(weekday) ?? weekday];
  const equivalent = (year === '*' ? common : ['0', ...common, year]).join(' ').replace('?', '*');
  return {
    equivalent,
    isCertain: true,
    explanation: `It is in the format of AWS, which starts with the minute and ends with the year, whereas six fields start with the second here; write ${show(equivalent)} for the same times as on AWS.`,
  };
}

/** On AWS, a range of hours may continue past midnight: `20-2` is `20-23,0-2`. */
function splitAtMidnight(hours: string): string {
  const items = hours.split(',').map((item) => {
    const [, from, to] = /^(\d+)-(\d+)$/.exec(item) ?? [];
    const [first, last] = [Number(from), Number(to)];
    return first > last ? `${rangeOf(first, 23)},${rangeOf(0, last)}` : item;
  });
  return items.join(',');
}

function rangeOf(first: number, last: number): string {
  return first === last ? String(first) : `${first}-${last}`;
}

function quartzReadingOf(fields: readonly string[]): ForeignReading | undefined {
  const weekday = fields[5] ?? '';
  const names = namedWeekdays(weekday);
  if (names === undefined || weekday.toUpperCase().split(',').every(isReadAlike)) return undefined;
  const equivalent = fields.with(5, names).join(' ');
  const isCertain = fields.length === 7;
  const otherwise =
    isCertain || !/\d/.test(weekday) ? '' : ' If the numbers are meant as here, replace the ? with *.';
  return {
    equivalent,
    isCertain,
    explanation: `Quartz and xxl-job count weekdays from 1 for Sunday, whereas 1 is Monday here; write ${show(equivalent)} for the same days as there.${otherwise}`,
  };
}

/** True for the whole week, and for names, unless their range continues past Sunday. */
function isReadAlike(item: string): boolean {
  const [from = '', to = from] = item.match(/[A-Z]{3}/g) ?? [];
  const isNamed = WEEKDAYS.includes(from) && item.startsWith(from);
  return item === '1-7' || (isNamed && (to === 'SUN' || indexOfWeekday(from) <= indexOfWeekday(to)));
}

/** Rewrites a weekday field of AWS or Quartz with names. Undefined for a wildcard, or if they would reject it. */
function namedWeekdays(field: string): string | undefined {
  const items = field.toUpperCase().split(',').map(namedItem);
  return items.includes(undefined) ? undefined : items.join(',');
}

function namedItem(item: string): string | undefined {
  // by itself, it is the last day of the week
  if (item === 'L') return 'SAT';
  const [, from = '', to, step, suffix = ''] = WEEKDAY_ITEM.exec(item) ?? [];
  const first = indexOfWeekday(from);
  const last = indexOfWeekday(to ?? (step === undefined ? from : 'SAT'));
  if (first < 0 || last < 0) return undefined;
  if (first === last) return WEEKDAYS[first] + suffix;
  if (step === undefined && first < last) return `${WEEKDAYS[first]}-${WEEKDAYS[last]}`;
  // a range may continue into the next week
  const length = (last - first + 7) % 7;
  const days: (string | undefined)[] = [];
  for (let offset = 0; offset <= length; offset += Number(step ?? 1))
    days.push(WEEKDAYS[(first + offset) % 7]);
  return days.join(',');
}

function indexOfWeekday(text: string): number {
  return /^\d$/.test(text) ? Number(text) - 1 : WEEKDAYS.indexOf(text);
}
