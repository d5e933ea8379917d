/** The oracle's own definition of ticks, written from docs/rare-cases/jobs.md. It uses neither the library nor a cron parser. */

export interface CronSchedule {
  /** Six fields, of which the last three are `*`. */
  readonly cron: string;
  readonly timeZone: 'UTC' | 'Asia/Kathmandu' | 'Europe/Berlin';
}
export type Schedule =
  | CronSchedule
  | { readonly everyMs: number; readonly originMs?: number }
  | { readonly atMs: number };

export const HOUR_MS = 3_600_000;
/** When the clocks change in Berlin. */
export const CHANGES = { forward: Date.parse('2026-03-29T01:00Z'), back: Date.parse('2026-10-25T01:00Z') };

/** Returns the ticks in (`afterMs`, `untilMs`]. */
export function ticksOf(schedule: Schedule, afterMs: number, untilMs: number): number[] {
  if ('atMs' in schedule) return [schedule.atMs].filter((ms) => afterMs < ms && ms <= untilMs);
  const { everyMs, originMs = 0 } = 'cron' in schedule ? { everyMs: 1_000 } : schedule;
  const ticks: number[] = [];
  for (let ms = afterMs - ((afterMs - originMs) % everyMs) + everyMs; ms <= untilMs; ms += everyMs)
    if (!('cron' in schedule) || isTick(schedule, ms)) ticks.push(ms);
  return ticks;
}

function isTick({ cron, timeZone }: CronSchedule, ms: number): boolean {
  const [second = '', minute = '', hour = ''] = cron.split(' ');
  const local = new Date(ms + offsetMs(timeZone, ms));
  const isDue =
    allows(second, local.getUTCSeconds()) &&
    allows(minute, local.getUTCMinutes()) &&
    allows(hour, local.getUTCHours());
  if (timeZone !== 'Europe/Berlin') return isDue;
  // the times from 02:00 to 03:00 do not exist, and run once at the end of the gap
  if (ms === CHANGES.forward && hour !== '*' && allows(hour, 2)) return true;
  const isRepeatedHour = CHANGES.back <= ms && ms < CHANGES.back + HOUR_MS;
  const isFixedTime = !minute.includes('*') && !/[*/-]/.test(hour);
  return isDue && !(isRepeatedHour && isFixedTime);
}

function allows(field: string, value: number): boolean {
  return field.split(',').some((part) => {
    if (part.startsWith('*')) return value % Number(part.slice(2) || 1) === 0;
    const [first = 0, last = first] = part.split('-').map(Number);
    return first <= value && value <= last;
  });
}

function offsetMs(timeZone: CronSchedule['timeZone'], ms: number): number {
  if (timeZone === 'Europe/Berlin') return (CHANGES.forward <= ms && ms < CHANGES.back ? 2 : 1) * HOUR_MS;
  return timeZone === 'UTC' ? 0 : 5.75 * HOUR_MS;
}

export function timeOf(ms: number): string {
  return new Date(ms).toISOString().slice(11, 23).replace('.000', '');
}
