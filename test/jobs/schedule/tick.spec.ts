import { describe, expect, it, jest } from '@jest/globals';
import { CronJob, CronTime } from 'cron';
import { CronTicks } from '../../../lib/jobs/schedule/cron-ticks.js';
import { latestTick } from '../../../lib/jobs/schedule/latest-tick.js';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

type Job = ReturnType<typeof CronJob.from>;

function ticksOf(source: string, timeZone?: string, utcOffset?: number): { job: Job; ticks: CronTicks } {
  const job = CronJob.from({
    cronTime: source,
    onTick: () => undefined,
    ...(utcOffset === undefined ? { timeZone: timeZone ?? null } : { utcOffset }),
  });
  const registry = { getCronJobs: () => new Map([['job', job]]), addCronJob: () => undefined };
  return { job, ticks: new CronTicks(() => [null, 'something', registry]) };
}

describe('the nominal tick of a run', () => {
  it('is distinct for all six runs in both occurrences of a repeated hour', () => {
    const options = { cronTime: '*/10 * * * *', timeZone: 'Europe/Berlin' };
    const { ticks } = ticksOf(options.cronTime, options.timeZone);
    const times = Array.from({ length: 12 }, (_, nth) => Date.parse('2026-10-25T00:00:00Z') + nth * 600_000);
    const schedule = { kind: 'cron', name: 'job', options } as const;
    expect(times.map((atMs) => ticks.latest(schedule, 'x', atMs + 20, HOUR_MS))).toEqual(times);
  });

  it('supports a fixed offset, a date, and a named job whose time was changed', () => {
    const fixed = ticksOf('0 0 12 * * *', undefined, -330);
    const at = (options: object, name?: string) => ({ kind: 'cron', name, options }) as const;
    const noonMs = Date.parse('2026-06-01T17:30:00Z');
    expect(
      fixed.ticks.latest(at({ cronTime: '0 0 12 * * *', utcOffset: -330 }), 'x', noonMs + 5, HOUR_MS),
    ).toBe(noonMs);
    // no timer has this schedule, so it is parsed with the class of another
    const date = new Date(noonMs);
    expect(fixed.ticks.latest(at({ cronTime: date }), 'x', noonMs + 5, HOUR_MS)).toBe(noonMs);
    expect(fixed.ticks.latest(at({ cronTime: date }), 'x', noonMs - 5, HOUR_MS)).toBeUndefined();
    const named = ticksOf('0 0 13 * * *', 'UTC');
    const onceMs = Date.parse('2026-06-01T13:00:00Z');
    expect(
      named.ticks.latest(at({ cronTime: '0 0 12 * * *', timeZone: 'UTC' }, 'job'), 'x', onceMs, HOUR_MS),
    ).toBe(onceMs);
  });

  it('is undefined beyond the look-back window', () => {
    const { ticks } = ticksOf('0 0 3 * * *', 'UTC');
    const schedule = {
      kind: 'cron',
      name: undefined,
      options: { cronTime: '0 0 3 * * *', timeZone: 'UTC' },
    } as const;
    const threeMs = Date.parse('2026-06-01T03:00:00Z');
    expect(ticks.latest(schedule, 'x', threeMs + 300_000, 300_000)).toBe(threeMs);
    expect(ticks.latest(schedule, 'x', threeMs + 302_000, 300_000)).toBeUndefined();
    expect(ticks.latest(schedule, 'x', threeMs - 1, 300_000)).toBeUndefined();
  });

  it('takes few cron evaluations for dense and sparse patterns', () => {
    let asked = 0;
    const dense = (afterMs: number): number => (asked++, Math.floor(afterMs / 1_000 + 1) * 1_000);
    expect(latestTick(dense, 5_000_400, DAY_MS)).toBe(5_000_000);
    const inTheMorning = (afterMs: number): number => {
      asked++;
      const dayMs = Math.floor(afterMs / DAY_MS) * DAY_MS;
      if (afterMs < dayMs + 5 * HOUR_MS) return dense(afterMs);
      return dayMs + DAY_MS;
    };
    expect(latestTick(inTheMorning, 10 * DAY_MS + 20 * HOUR_MS, DAY_MS)).toBe(10 * DAY_MS + 5 * HOUR_MS);
    expect(asked).toBeLessThan(100);
  });

  it('parses a pattern once, even if its timer was deleted', () => {
    const { ticks } = ticksOf('0 0 3 * * *', 'UTC');
    ticks.latest(
      { kind: 'cron', name: 'job', options: { cronTime: '0 0 3 * * *', timeZone: 'UTC' } },
      'x',
      0,
      1,
    );
    const parsed = jest.spyOn(CronTime.prototype as unknown as { _parse(): void }, '_parse');
    const options = { cronTime: '*/7 * * * * *', timeZone: 'UTC' };
    const atMs = Date.parse('2026-06-01T12:00:07Z');
    for (let count = 0; count < 20; count++) {
      expect(ticks.latest({ kind: 'cron', name: undefined, options }, 'x', atMs, 60_000)).toBe(atMs);
    }
    expect(parsed).toHaveBeenCalledTimes(1);
    parsed.mockRestore();
  });

  it('is found after the system clock jumps backwards or forwards', () => {
    const { ticks } = ticksOf('0 * * * * *', 'UTC');
    const schedule = {
      kind: 'cron',
      name: undefined,
      options: { cronTime: '0 * * * * *', timeZone: 'UTC' },
    } as const;
    const noonMs = Date.parse('2026-06-01T12:00:00Z');
    for (const minute of [0, 1, 5, 3, 4, 60 * 24, 2]) {
      const tickMs = noonMs + minute * 60_000;
      expect(ticks.latest(schedule, 'x', tickMs + 59_999, 300_000)).toBe(tickMs);
      expect(ticks.latest(schedule, 'x', tickMs, 300_000)).toBe(tickMs);
    }
  });

  it('throws a descriptive error without a scheduler', () => {
    const schedule = { kind: 'cron', name: undefined, options: { cronTime: '* * * * * *' } } as const;
    const none = new CronTicks(() => []);
    expect(() => none.latest(schedule, 'Jobs.run', 0, 1_000)).toThrow(
      'Jobs.run runs once per tick, but this process has no scheduler: import ScheduleModule.forRoot() of @nestjs/schedule. Nothing has run.',
    );
    const empty = new CronTicks(() => [{ getCronJobs: () => new Map(), addCronJob: () => undefined }]);
    expect(() => empty.latest(schedule, 'Jobs.run', 0, 1_000)).toThrow(/no cron job is registered/);
  });
});
