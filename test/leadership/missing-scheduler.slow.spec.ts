/** An API instance that has the workers' jobs, but does not schedule them. */
import { afterEach, describe, expect, it } from '@jest/globals';
import type { Provider } from '@nestjs/common';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { LeaderOnly, LeaderService, Sharded, ShardService, type LeadershipSettings } from 'nestjs-interlock';
import { providerWith } from '../jobs/support/provider-with.js';
import { LeaderApps } from '../support/apps/leader-app.js';
import { recordLog } from '../support/apps/log-recorder.js';

const YEARLY = '0 0 1 1 *';
const log = recordLog();
const apps = new LeaderApps();
const job = (name: string, ...decorators: MethodDecorator[]) =>
  providerWith(decorators, () => undefined, name);
const pass = () => apps.clock.advance(20_000);

afterEach(() => apps.close());

async function start(role: 'api' | 'worker', providers: Provider[], leadership: LeadershipSettings = {}) {
  const isWorker = role === 'worker';
  const imports = [ScheduleModule.forRoot({ cronJobs: isWorker, intervals: isWorker })];
  return (await apps.start({ imports, providers }, leadership)).app;
}

describe('an instance without a scheduler that asks whether it leads', () => {
  const JOBS = [job('Prices', Cron(YEARLY), LeaderOnly()), job('Rates', Interval(3_600_000), LeaderOnly())];

  async function ask(...given: Parameters<typeof start>): Promise<boolean> {
    const leaders = (await start(...given)).get(LeaderService);
    leaders.isLeader();
    await pass();
    return leaders.isLeader();
  }

  it('names the jobs and the remedy once, when it leads and a worker waits', async () => {
    expect([await ask('api', JOBS), log.warn]).toEqual([true, []]);
    await ask('worker', JOBS);
    expect(log.warn).toEqual([
      expect.stringMatching(/Prices\.run, Rates\.run.*leadership: \{ candidate: false \}/),
    ]);
  });

  it('leaves the leadership to the worker with that remedy', async () => {
    await ask('api', JOBS, { candidate: false });
    expect([await ask('worker', JOBS), log.warn]).toEqual([true, []]);
  });

  it('is silent while a worker leads', async () => {
    await ask('worker', JOBS);
    expect([await ask('api', JOBS), log.warn]).toEqual([false, []]);
  });

  it.each([
    ['is disabled', 'api', job('Off', Cron(YEARLY, { disabled: true }), LeaderOnly())],
    ['is disabled beside a scheduler', 'worker', job('Off', Cron(YEARLY, { disabled: true }), LeaderOnly())],
    ['has another group', 'api', job('Other', Cron(YEARLY), LeaderOnly('other'))],
  ] as const)('is silent about a job that %s', async (_, role, provider) => {
    expect([await ask(role, [provider]), await ask('worker', [provider]), log.warn]).toEqual([
      true,
      false,
      [],
    ]);
  });
});

describe('an instance without a scheduler that has a sharded job', () => {
  const SHARDS = { group: 'outbox', shards: 4, ttl: '2s' };
  const JOBS = [job('Outbox', Cron(YEARLY), Sharded(SHARDS) as MethodDecorator)];

  it('names it once, when it takes shards from a worker', async () => {
    await start('worker', JOBS);
    const api = await start('api', JOBS);
    await pass();
    expect(log.warn).toEqual([]);
    api.get(ShardService).join(SHARDS);
    await pass();
    expect(log.warn).toEqual([expect.stringMatching(/No scheduler runs Outbox\.run for the shards/)]);
  });
});
