/** Formats numbers, durations and dates for display. */

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

const digits = new Intl.NumberFormat('en');
const date = new Intl.DateTimeFormat('en-GB', {
  dateStyle: 'medium',
  timeStyle: 'medium',
});
const time = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });
const zone = new Intl.DateTimeFormat('en-GB', { timeZoneName: 'short' });

export function number(value: number): string {
  return digits.format(value);
}

/** As in `1 lock`, `2 locks`. */
export function count(value: number, one: string, many = `${one}s`): string {
  return `${number(value)} ${value === 1 ? one : many}`;
}

/** Rounds a duration down to its largest unit. */
export function roughDuration(ms: number): string {
  const longMs = Math.max(0, ms);
  if (longMs < MINUTE_MS) return `${Math.floor(longMs / SECOND_MS)} s`;
  if (longMs < HOUR_MS) return `${Math.floor(longMs / MINUTE_MS)} min`;
  if (longMs < 2 * DAY_MS) return `${Math.floor(longMs / HOUR_MS)} h`;
  return `${number(Math.floor(longMs / DAY_MS))} days`;
}

/** Formats a duration, with sub-second precision if it is short. */
export function duration(ms: number): string {
  if (ms < 10) return `${Math.max(0, Math.round(ms * 10) / 10)} ms`;
  if (ms < SECOND_MS) return `${Math.round(ms)} ms`;
  if (ms < 10 * SECOND_MS) return `${(ms / SECOND_MS).toFixed(1)} s`;
  return roughDuration(ms);
}

/** Formats the full date and time in the viewer's time zone. */
export function dateTime(atMs: number): string {
  const name = zone.formatToParts(atMs).find(({ type }) => type === 'timeZoneName')?.value;
  return `${date.format(atMs)} ${name ?? ''}`.trim();
}

export function timeOfDay(atMs: number): string {
  return time.format(atMs);
}
