import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { JobService, LockModule } from 'nestjs-interlock';
import { BarrierService, CounterService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { etcd } from '../../../lib/backends/etcd/index.js';
import { EtcdCluster, type EtcdServer } from '../../support/servers/etcd-server.js';
import { until } from '../../support/until.js';

let cluster: EtcdCluster;
let leader: EtcdServer;
const apps: TestingModule[] = [];

beforeAll(async () => {
  cluster = await EtcdCluster.start('--bcrypt-cost=4');
  leader = await cluster.leader();
  const followers = await cluster.followers();
  const login = await leader.enableAuth();
  // Each application connects to its first address: one to the leader, one to a follower.
  const random = jest.spyOn(Math, 'random').mockReturnValue(0);
  for (const members of [
    [leader, ...followers],
    [...followers, leader],
  ]) {
    const backend = etcd(
      members.map(({ url }) => url),
      login,
    );
    const app = await Test.createTestingModule({
      imports: [
        LockModule.forRoot({ backend, prefix: 'interlock', callTimeout: '5s' }),
        LatchModule.forRoot(),
        ScheduleModule.forRoot(),
      ],
    }).compile();
    app.useLogger(false);
    apps.push(await app.init());
  }
  random.mockRestore();
});
afterAll(async () => {
  await Promise.all(apps.map((app) => app.close()));
  await cluster.stop();
});

it('a job retry, a latch, a barrier and a counter survive a killed leader, with the documented role', async () => {
  const [one, other] = apps as [TestingModule, TestingModule];
  const attempts: number[] = [];
  const jobs = one.get(JobService);
  const outcomes = async (): Promise<string> =>
    (await jobs.runs('report')).map(({ outcome }) => outcome).join();
  for (const app of apps)
    await app
      .get(JobService)
      .register(
        'report',
        { cron: '0 0 1 1 *', retry: { times: 1, backoff: '500ms' } },
        async ({ attempt }) => {
          if (attempts.push(attempt) === 1) throw new Error('upload failed');
        },
      );
  await one.get(LatchService).open('import', { count: 2 });
  await one.get(LatchService).countDown('import');
  const meet = (app: TestingModule) => app.get(BarrierService).wait('round', { parties: 2, timeout: '60s' });
  const waits = Promise.all([meet(one), one.get(LatchService).wait('import', { timeout: '60s' })]);
  await jobs.trigger('report');
  await until(async () => (await outcomes()).includes('failed'), 'the first attempt fails');

  const sums: unknown[] = [];
  let failures = 0;
  let target = Infinity;
  const adding = apps.map((app) =>
    until(async () => {
      try {
        return sums.push(await app.get(CounterService).add('visits', 1)) >= target;
      } catch {
        failures++;
        return false;
      }
    }, 'additions succeed again'),
  );
  await until(() => sums.length > 2, 'additions succeed');
  await leader.kill();
  target = sums.length + 10;
  await Promise.all([other.get(LatchService).countDown('import'), meet(other), ...adding]);

  expect((await waits)[0]).toMatchObject({ round: 1 });
  expect(new Set(sums).size).toBe(sums.length);
  const total = await other.get(CounterService).get('visits');
  expect(total).toBeGreaterThanOrEqual(sums.length);
  expect(total).toBeLessThanOrEqual(sums.length + failures);
  await until(async () => (await outcomes()) === 'done,failed', 'the retry is recorded');
  expect(attempts).toEqual([1, 2]);
});
