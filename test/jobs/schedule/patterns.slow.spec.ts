import { beforeEach, describe, expect, it } from '@jest/globals';
import { CronTime } from 'cron';
import { JobHandler, LockConfigurationError, type JobService } from 'nestjs-interlock';
import type { JobRuntime } from '../../../lib/jobs/job-runtime.js';
import { withDaysOfCron } from '../../../lib/jobs/schedule/cron-days.js';
import { CronTicks } from '../../../lib/jobs/schedule/cron-ticks.js';
import { localTicksOfPattern } from '../../../lib/jobs/schedule/local-ticks.js';
import { definitionAsWritten } from '../../../lib/jobs/stored/schedule-options.js';
import { jobsOf } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';

// it starts on Monday, 2026-06-01
const fixture = new JobFixture();
let jobs: JobService;

class Reports {
  @JobHandler('report')
  async send(): Promise<void> {}
}

const optionsOf = (cron: string) => ({ handler: 'report', cron, timeZone: 'UTC' });
const schedule = (name: string, cron: string): Promise<void> => jobs.schedule(name, optionsOf(cron));
const nextTick = async (prefix: string): Promise<string | undefined> =>
  (await jobs.schedules({ prefix })).jobs[0]?.nextTick?.toISOString().slice(0, 16);

/** Stores a pattern unreviewed, as 0.2 did. */
async function storeAsWritten(name: string, cron: string): Promise<void> {
  const runtime = Reflect.get(jobs, 'runtime') as JobRuntime;
  await runtime.stored?.jobs.schedule(name, definitionAsWritten(name, optionsOf(cron), runtime.times));
}

beforeEach(async () => {
  jobs = jobsOf(await fixture.apps.start(Reports));
});

describe('a pattern of another scheduler', () => {
  it.each([
    ['0 10 * * ? *', '0 10 * * *', '2026-06-01T10:00'],
    ['0 8 2 * ? *', '0 8 2 * *', '2026-06-02T08:00'],
    ['0 18 ? * MON-FRI *', '0 18 * * MON-FRI', '2026-06-01T18:00'],
    ['0 10 ? * 1 *', '0 10 * * SUN', '2026-06-07T10:00'],
    ['0 10 ? * 3#2 *', '0 10 * * TUE#2', '2026-06-09T10:00'],
    ['15 10 ? * 6L 2027', '0 15 10 * * FRIL 2027', '2027-01-29T10:15'],
    ['cron(0/15 * * * ? *)', '0/15 * * * *', '2026-06-01T03:00'],
    ['0/30 20-2 ? * MON-FRI *', '0/30 20-23,0-2 * * MON-FRI', '2026-06-01T20:00'],
    ['0 12,23-0 * * ? *', '0 12,23,0 * * *', '2026-06-01T12:00'],
    ['0 30 7 ? * 3 *', '0 30 7 ? * TUE *', '2026-06-02T07:30'],
    ['0 30 7 ? * 4-6,1 *', '0 30 7 ? * WED-FRI,SUN *', '2026-06-03T07:30'],
    ['0 30 7 ? * 3/2 *', '0 30 7 ? * TUE,THU,SAT *', '2026-06-02T07:30'],
    ['0 0 1 ? * 6-2', '0 0 1 ? * FRI,SAT,SUN,MON', '2026-06-05T01:00'],
    ['0 0 1 ? * FRI-MON', '0 0 1 ? * FRI,SAT,SUN,MON', '2026-06-05T01:00'],
    ['0 0 9 ? * L', '0 0 9 ? * SAT', '2026-06-06T09:00'],
  ])('%s is refused with its equivalent %s, which is due as it was there', async (cron, equivalent, due) => {
    const refusal = schedule('a', cron);
    await expect(refusal).rejects.toThrow(LockConfigurationError);
    await expect(refusal).rejects.toThrow(`write "${equivalent}"`);
    expect(await nextTick('a')).toBeUndefined();
    await schedule('a', equivalent);
    await expect(jobs.reschedule('a', { cron })).rejects.toThrow(`write "${equivalent}"`);
    expect([await nextTick('a'), fixture.logged]).toEqual([due, []]);
  });

  it('is accepted with one warning for all its jobs if Spring would read it as we do', async () => {
    for (const name of ['a', 'b']) await schedule(name, '0 30 7 ? * 2');
    expect(await nextTick('a')).toBe('2026-06-02T07:30');
    expect(fixture.logged).toEqual([expect.stringContaining('write "0 30 7 ? * MON"')]);
  });

  it('only warns for register, and for the reschedule of such a job', async () => {
    await jobs.register('a', { cron: '0 10 * * ? *' }, () => undefined);
    await jobs.reschedule('a', { cron: '0 30 7 ? * 6L *' });
    expect(fixture.logged).toEqual([
      expect.stringContaining('write "0 10 * * *"'),
      expect.stringContaining('write "0 30 7 ? * FRIL *"'),
    ]);
  });

  it.each([
    '0 0 12 * * ?',
    '0 0 12 1/1 * ? *',
    '0 0 * ? * *',
    '0 15 10 ? * mon-fri *',
    '0 0 9 ? * SAT-SUN',
    '0 0 9 ? * 1-7 *',
    '0 0 9 ? * */2',
    '0 0 9 ? * 0-4',
    '0 0 9 * * 2',
    '0 9 ? * 2',
  ])('is not suspected in %s', async (cron) => {
    await schedule('a', cron);
    expect(fixture.logged).toEqual([]);
  });
});

describe('the days of a pattern', () => {
  it.each([
    ['0 9 15 * 0-6', '2026-06-15T09:00'],
    ['0 9 15 * SUN-SAT', '2026-06-15T09:00'],
    ['0 0 9 */1 * 4', '2026-06-04T09:00'],
    ['0 1 * * 6/1', '2026-06-06T01:00'],
  ])(
    '%s are the same for register, schedule, reschedule and a process without a scheduler',
    async (cron, due) => {
      await jobs.register('registered', { cron, timeZone: 'UTC' }, () => undefined);
      await schedule('a', cron);
      await schedule('b', '0 0 1 1 *');
      await jobs.reschedule('b', { cron });
      await fixture.apps.pass(4_000);
      const unscheduled = new CronTicks(() => []).ticksOf({ pattern: cron, timeZone: 'UTC' })(Date.now());
      const ticks = [(await jobs.list())[0]?.nextTick, new Date(unscheduled ?? 0)];
      expect(ticks.map((tick) => tick?.toISOString().slice(0, 16))).toEqual([due, due]);
      expect([await nextTick('a'), await nextTick('b'), fixture.logged]).toEqual([due, due, []]);
    },
  );

  it('are those of the cron package for every combination of day and weekday', () => {
    const days = ['*', '*/1', '1/1', '1-31', '*/2', '15', '5,*', '1-15,16-31', '2/1'];
    const weekdays = '* */1 0-6 1-7 sun-sat 1/1 1/2 mon/3 2/2 3,* 1-5 7 1-6,0 5/2,2'.split(' ');
    for (const pattern of days.flatMap((day) => weekdays.map((weekday) => `0 0 ${day} * ${weekday}`))) {
      const time = new CronTime(pattern, 'UTC');
      const tickAfter = localTicksOfPattern(withDaysOfCron(pattern));
      for (let tickMs = Date.UTC(2026, 5, 27); tickMs < Date.UTC(2026, 6, 6);) {
        const expectedMs = time.getNextDateFrom(new Date(tickMs), 'UTC').toMillis();
        expect([pattern, tickAfter(tickMs)]).toEqual([pattern, expectedMs]);
        tickMs = expectedMs;
      }
    }
  });
});

describe.each([
  ['0 10 * * ? *', '2026-06-01T03:10', '"0 10 * * *"'],
  ['0 9 15 * 0-6', '2026-06-01T09:00', '"0 9 15 * *"'],
])('a job that 0.2 has stored with %s', (cron, due, equivalent) => {
  beforeEach(() => storeAsWritten('a', cron));

  it('keeps its meaning when it is scheduled again, with a warning', async () => {
    await jobs.schedule('a', { ...optionsOf(cron), data: 'new' });
    expect(await nextTick('a')).toBe(due);
    expect(fixture.logged).toEqual([expect.stringContaining(equivalent)]);
  });

  it('is reported when it runs', async () => {
    await jobs.trigger('a');
    await fixture.apps.pass(0);
    expect(fixture.logged).toEqual([expect.stringContaining(equivalent)]);
  });
});

describe('a schedule that only @Cron accepts', () => {
  it.each([
    ['0 9 * * *', 'UTC+8'],
    ['*/90 * * * *', 'UTC'],
  ])('%s in %s is refused with advice that applies to a stored job', async (cron, timeZone) => {
    expect(new CronTime(cron, timeZone).sendAt().isValid).toBe(true);
    await expect(jobs.schedule('report', { handler: 'report', cron, timeZone })).rejects.toThrow(
      /steps fit their fields, and an IANA time zone such as 'Asia\/Singapore'\.$/,
    );
  });
});
