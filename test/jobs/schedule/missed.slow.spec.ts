import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { OncePerTick, OnJobFailed, type JobRecord } from 'nestjs-interlock';
import { JobApps, jobsOf, runHistory } from '../support/job-apps.js';

let apps: JobApps;
let ran: string[];
let reported: JobRecord[];

beforeEach(() => {
  apps = new JobApps('2026-06-01T00:00:00Z');
  ran = [];
  reported = [];
});
afterEach(() => apps[Symbol.asyncDispose]());

/** The same job with each policy; a class is one release of the application. */
function release(pattern: string, misfire: 'skip' | 'last' | 'all' = 'last') {
  class Reports {
    @Cron(pattern, { name: 'nightly', timeZone: 'UTC' })
    @OncePerTick({ misfire })
    async nightly(): Promise<void> {
      ran.push('nightly');
    }

    @OnJobFailed()
    tell(record: JobRecord): void {
      reported.push(record);
    }
  }
  return Reports;
}

describe('a tick without a live instance', () => {
  it('is caught up by the next replica, with its scheduled time, start time and cause', async () => {
    const Reports = release('0 3 * * *');
    const before = [await apps.start(Reports), await apps.start(Reports)];
    await apps.leapTo('2026-06-01T02:59:00Z');
    await apps.stop(...before);
    await apps.leapTo('2026-06-01T03:05:00Z');
    const after = [await apps.start(Reports), await apps.start(Reports)];
    await apps.pass(10_000);
    expect(ran).toEqual(['nightly']);
    const runs = await jobsOf(after[0]!).runs('Reports.nightly');
    expect(runs).toMatchObject([
      { tick: new Date('2026-06-01T03:00:00Z'), cause: 'misfire', attempt: 1, outcome: 'done' },
    ]);
    expect(runs[0]?.startedAt.toISOString()).toMatch(/^2026-06-01T03:05:0/);
    await apps.pass(60_000);
    expect(ran).toEqual(['nightly']);
  });

  it('is recorded as missed and reported once if it is not caught up', async () => {
    const Reports = release('0 * * * *', 'skip');
    const before = await apps.start(Reports);
    await apps.stop(before);
    await apps.leapTo('2026-06-01T03:05:00Z');
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    await apps.pass(10_000);
    expect(ran).toEqual([]);
    expect(await runHistory(one, 'Reports.nightly')).toEqual(['03:00:00 cron 1 missed']);
    expect([...one.events, ...two.events].filter(({ type }) => type === 'job-failed')).toMatchObject([
      { job: 'Reports.nightly', outcome: 'missed' },
    ]);
    expect(reported).toMatchObject([
      {
        outcome: 'missed',
        error: expect.stringContaining(
          'No instance ran it or the 2 ticks before it, starting at 2026-06-01T01:00:00Z.',
        ),
      },
    ]);
  });

  it.each([
    { ticks: 5, back: '00:05:10', runs: 5 },
    { ticks: 300, back: '05:00:10', runs: 100 },
  ])('has $runs runs for $ticks with misfire: all', async ({ back, runs }) => {
    const Reports = release('* * * * *', 'all');
    await apps.stop(await apps.start(Reports));
    await apps.leapTo(`2026-06-01T${back}Z`);
    await apps.start(Reports);
    await apps.start(Reports);
    await apps.pass(40_000);
    expect(ran).toHaveLength(runs);
  });

  it('runs once with misfire: last, even while later ticks are in their grace period', async () => {
    const Reports = release('*/5 * * * * *', 'last');
    await apps.stop(await apps.start(Reports));
    await apps.leapTo('2026-06-01T00:05:01Z');
    const one = await apps.start(Reports);
    for (const second of ['05', '10', '15', '20', '25']) {
      await apps.passUntil(`2026-06-01T00:05:${second}Z`);
      await apps.fire('nightly', one);
    }
    await apps.pass(4_000);
    const lines = await runHistory(one, 'Reports.nightly');
    expect(lines.filter((line) => line.includes('misfire'))).toEqual(['00:05:00 misfire 1 done']);
    expect(ran).toHaveLength(6);
  });

  it('is not missed for a new job, but is for the first tick of a yearly job', async () => {
    const Reports = release('0 0 1 7 *');
    const before = await apps.start(Reports);
    await apps.pass(20_000);
    expect([ran, await runHistory(before, 'Reports.nightly')]).toEqual([[], []]);
    await apps.stop(before);
    await apps.leapTo('2026-07-01T08:00:00Z');
    await apps.start(Reports);
    await apps.pass(5_000);
    expect(ran).toEqual(['nightly']);
  });

  it('is not missed if the pattern was changed to an earlier time', async () => {
    const before = await apps.start(release('0 18 * * *'));
    await apps.passUntil('2026-06-01T00:10:00Z');
    await apps.leapTo('2026-06-01T12:00:00Z');
    const after = await apps.start(release('0 9 * * *'));
    await apps.stop(before);
    await apps.pass(60_000);
    expect([ran, await runHistory(after, 'Reports.nightly')]).toEqual([[], []]);
  });
});
