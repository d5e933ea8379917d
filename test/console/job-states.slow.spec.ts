import { expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { JobService, LeaderOnly, LockModule, memory, OncePerTick } from 'nestjs-interlock';
import { MemoryServer } from '../../lib/backends/memory/index.js';
import type { JobDetails } from '../../lib/console/state.js';
import { consoleApp } from '../support/apps/console-app.js';
import { until } from '../support/until.js';

@Injectable()
class Work {
  @Cron('0 0 1 1 *', { name: 'everywhere' })
  @OncePerTick()
  everywhere(): void {}

  @Cron('0 0 1 1 *', { name: 'once' })
  @OncePerTick()
  once(): void {}

  @Interval(1_000)
  @LeaderOnly('prices')
  poll(): void {}
}

it('shows a job as stopped only if every instance has stopped it, the time of a pause, and a job without history', async () => {
  const server = new MemoryServer();
  const start = () =>
    consoleApp(
      'Express',
      { open: true },
      {
        imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend: memory({ server }) })],
        providers: [Work],
      },
    );
  const [first, second] = [await start(), await start()];
  const jobs = first.app.get(JobService);
  const details = async (job: string) =>
    (await (await first.ask(`/job?name=Work.${job}`)).json()) as JobDetails;
  for (const { app } of [first, second]) await app.get(SchedulerRegistry).getCronJob('everywhere').stop();
  await first.app.get(SchedulerRegistry).getCronJob('once').stop();
  await until(async () => (await jobs.list()).length === 3, 'the jobs are recorded');
  const beforeMs = Date.now();
  await jobs.pause('Work.poll');
  const afterMs = Date.now();

  await until(async () => {
    const { conditions, instances } = await details('everywhere');
    return instances === 2 && conditions.includes('stopped');
  }, 'both instances have announced their stops');
  expect(await details('everywhere')).toMatchObject({ conditions: ['stopped'], nextTicks: [] });
  const healthy = await details('once');
  expect([healthy.conditions, healthy.nextTicks.length, healthy.isUnrecorded]).toEqual([
    ['scheduled'],
    5,
    undefined,
  ]);
  const { isUnrecorded, pausedMs } = await details('poll');
  expect(isUnrecorded).toBe(true);
  // the server's clock may differ a little from `Date.now()`
  expect(pausedMs).toBeGreaterThan(beforeMs - 1_000);
  expect(pausedMs).toBeLessThan(afterMs + 1_000);
  expect((await jobs.list()).map(({ stopped }) => stopped)).toEqual([true, undefined, undefined]);
});
