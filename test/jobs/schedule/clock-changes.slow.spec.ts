import { describe, expect, it } from '@jest/globals';
import { CronJob, CronTime } from 'cron';
import { CronTicks } from '../../../lib/jobs/schedule/cron-ticks.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const timer = CronJob.from({ cronTime: '0 0 * * *', onTick: () => undefined });
const times = new CronTicks(() => [
  { getCronJobs: () => new Map([['any', timer]]), addCronJob: () => undefined },
]);

const CHANGES = [
  ['Europe/Berlin', '2026-03-29T01:00Z', '2026-10-25T01:00Z'],
  ['America/New_York', '2026-03-08T07:00Z', '2026-11-01T06:00Z'],
  ['Australia/Sydney', '2026-10-03T16:00Z', '2026-04-04T16:00Z'],
  ['Australia/Lord_Howe', '2026-10-03T15:30Z', '2026-04-04T15:00Z'],
  ['America/Santiago', '2026-09-06T04:00Z', '2026-04-05T03:00Z'],
] as const;

function ticksAround(pattern: string, timeZone: string, change: string, hours: number): number[] {
  const next = times.ticksOf({ pattern, timeZone });
  const ticks: number[] = [];
  const endMs = Date.parse(change) + hours * HOUR_MS;
  for (let ms = next(Date.parse(change) - hours * HOUR_MS)!; ms <= endMs; ms = next(ms)!) ticks.push(ms);
  return ticks;
}

describe.each(CHANGES)('in %s', (timeZone, forward, back) => {
  const dayOf = new Intl.DateTimeFormat('sv', { timeZone });

  it.each([forward, back])('a daily job has one tick per day around %s', (change) => {
    for (const hour of [23, 0, 1, 2, 3, 4])
      for (const pattern of [`0 ${hour} * * *`, `45 ${hour} * * *`]) {
        const days = ticksAround(pattern, timeZone, change, 60).map((ms) => Date.parse(dayOf.format(ms)));
        expect([pattern, days]).toEqual([pattern, days.map((_, nth) => days[0]! + nth * 24 * HOUR_MS)]);
        expect(days.length).toBeGreaterThanOrEqual(4);
      }
  });

  it.each([forward, back])('a frequent job keeps its period around %s', (change) => {
    const ticks = ticksAround('5/10 * * * *', timeZone, change, 4);
    expect(ticks).toEqual(Array.from({ length: 48 }, (_, nth) => ticks[0]! + nth * 10 * MINUTE_MS));
  });

  it.each([forward, back])('ticks do not depend on when an instance asks, around %s', (change) => {
    for (const pattern of [
      '30 2 * * *',
      '0 3 * * *',
      '30 * * * *',
      '0 */2 * * *',
      '*/20 1 * * *',
      '0 23 * * *',
    ]) {
      const ticks = ticksAround(pattern, timeZone, change, 50);
      const schedule = { kind: 'cron', name: undefined, options: { cronTime: pattern, timeZone } } as const;
      for (let minute = -180; minute <= 180; minute += 5) {
        const nowMs = Date.parse(change) + minute * MINUTE_MS;
        expect([
          pattern,
          minute,
          times.ticksOf({ pattern, timeZone })(nowMs),
          times.latest(schedule, 'x', nowMs, 48 * HOUR_MS),
        ]).toEqual([pattern, minute, ticks.find((ms) => ms > nowMs), ticks.findLast((ms) => ms <= nowMs)]);
      }
    }
  });
});

it.each([
  ['30 2 * * *', 'back', ['00:30']],
  ['0 3 * * *', 'back', ['02:00']],
  ['30 * * * *', 'back', ['23:30', '00:30', '01:30', '02:30']],
  ['*/30 2 * * *', 'back', ['00:00', '00:30', '01:00', '01:30']],
  ['0 2-3 * * *', 'back', ['00:00', '01:00', '02:00']],
  ['30 2 * * *', 'forward', ['01:00']],
  ['*/30 2 * * *', 'forward', ['01:00']],
  ['30 * * * *', 'forward', ['23:30', '00:30', '01:30', '02:30']],
])('%s in Berlin, when the clocks go %s, is due at %j UTC', (pattern, direction, expected) => {
  const ticks = ticksAround(pattern, 'Europe/Berlin', CHANGES[0][direction === 'back' ? 2 : 1], 2);
  expect(ticks.map((ms) => new Date(ms).toISOString().slice(11, 16))).toEqual(expected);
});

it.each([
  '* * * * * *',
  '*/7 3,4 * * * *',
  '@weekly',
  '@monthly',
  '0 9 * * mon-fri',
  '0 0 13 * 5',
  '0 0 1-31 * 7',
  '0 0 31 * *',
  '30 6 29 feb *',
  '0 0-23/5 */10 jan,dec *',
])('away from clock changes, %s has the ticks that cron fires', (pattern) => {
  const timeZone = 'Asia/Kathmandu';
  const next = times.ticksOf({ pattern, timeZone });
  const time = new CronTime(pattern, timeZone);
  for (
    let nth = 0, ms = Date.parse('2020-12-27T10:20:30.400Z');
    nth < (pattern.includes('feb') ? 2 : 12);
    nth++
  ) {
    const expected = time.getNextDateFrom(new Date(ms), timeZone).toMillis();
    expect(next(ms)).toBe(expected);
    ms = expected;
  }
});
