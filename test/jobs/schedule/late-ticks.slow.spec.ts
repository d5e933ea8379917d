/** Without `misfire`, the latest tick that no instance has started runs late. The job model has the random cases. */
import { setImmediate } from 'node:timers/promises';
import type { Type } from '@nestjs/common';
import { describe, expect, it } from '@jest/globals';
import { Cron, SchedulerRegistry, type CronOptions } from '@nestjs/schedule';
import { LeaderOnly, LeaderService, Locked, OncePerTick, Sharded } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { JobLogClient } from '../../../lib/jobs/records/job-log-client.js';
import { runtimeOf } from '../../../lib/locks/runtime-of.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { VolatileServer } from '../../models/jobs/late-ticks/volatile-server.js';
import { ClusterFixture, timeOf } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();
const JOB = 'Job.run';
const cron = (pattern = '0 3 * * *', options: Partial<CronOptions> = {}): MethodDecorator =>
  Cron(pattern, { timeZone: 'UTC', ...options } as CronOptions);
const sharded = (): MethodDecorator => Sharded({ group: 'parts', shards: 4 }) as MethodDecorator;

function start(decorators: () => MethodDecorator[], work: (one: Instance) => unknown = () => undefined) {
  return fixture.start((one) => [
    providerWith(decorators(), () => {
      fixture.note(one.jobs.current);
      return work(one);
    }),
  ]);
}

/** Leaves no instance from 02:59:51 until the time. */
async function restart(time: string, ...job: Parameters<typeof start>): Promise<Instance> {
  const old = await start(...job);
  await fixture.until('02:59:51');
  await fixture.cluster.stop(old);
  await fixture.until(time);
  return start(...job);
}

it("misfire: 'skip' reports the tick instead", async () => {
  await restart('03:00:02', () => [cron(), OncePerTick({ misfire: 'skip' })]);
  await fixture.until('03:01:00');
  expect([fixture.ran, fixture.reported]).toEqual([[], [`${JOB} missed not-started`]]);
});

it('a tick later than half of keep is reported, because its lock may have expired', async () => {
  await restart('03:00:31', () => [cron(), OncePerTick({ keep: '1m' })]);
  await fixture.until('03:01:00');
  expect([fixture.ran, fixture.reported]).toEqual([[], [`${JOB} missed not-started`]]);
});

describe.each<[string, () => MethodDecorator]>([
  ['@OncePerTick', () => OncePerTick()],
  ['@LeaderOnly', () => LeaderOnly()],
  ['@Locked', () => Locked('job')],
  ['@Sharded', sharded],
])('under %s', (_name, guard) => {
  it('the latest tick runs, and the earlier ones share a report', async () => {
    await restart('03:02:10', () => [cron('* * * * *'), guard()]);
    await fixture.until('03:02:59');
    expect(fixture.runsOf(JOB)).toEqual(['03:02:00']);
    expect(fixture.alerts.map(({ tick, missedTicks }) => [timeOf(tick), missedTicks])).toEqual([
      ['03:01:00', 2],
    ]);
  });

  it('a tick runs after an outage that outlasts every lease', async () => {
    const instance = await start(() => [cron('1 3 * * *'), guard()]);
    await fixture.until('03:00:10');
    instance.cut('before');
    await fixture.until('03:03:00');
    instance.heal();
    await fixture.until('03:07:00');
    expect([fixture.runsOf(JOB), fixture.reported]).toEqual([['03:01:00'], []]);
  });

  it('a tick during a pause does not run', async () => {
    const instance = await start(() => [cron(), guard()]);
    await fixture.cluster.finish(instance.jobs.pause(JOB));
    await fixture.cluster.stop(instance);
    await fixture.until('03:00:05');
    await fixture.cluster.finish((await start(() => [cron(), guard()])).jobs.resume(JOB));
    await fixture.until('03:01:00');
    expect([fixture.ran, fixture.reported]).toEqual([[], []]);
  });

  it('a decorator that delays the timely call gets no second one', async () => {
    let calls = 0;
    const delayed: MethodDecorator = (_target, _property, descriptor: PropertyDescriptor) => {
      const method = descriptor.value as () => unknown;
      descriptor.value = async function (this: unknown) {
        calls++;
        await new Promise((resolve) => {
          setTimeout(resolve, 10_000);
        });
        return method.call(this);
      };
    };
    await start(() => [cron(), delayed, guard()]);
    await fixture.until('03:01:00');
    expect([calls, fixture.runsOf(JOB)]).toEqual([1, ['03:00:00']]);
  });
});

describe.each<[string, Partial<CronOptions>, () => MethodDecorator]>([
  ['@LeaderOnly', {}, () => LeaderOnly()],
  ['@LeaderOnly with waitForCompletion', { waitForCompletion: true }, () => LeaderOnly()],
  ['@Locked', {}, () => Locked('job')],
  ["overlap: 'skip'", {}, () => OncePerTick({ overlap: 'skip' })],
])('under %s', (_name, options, guard) => {
  it.each([1, 2])('a late run only delays the next tick, with %i instances', async (count) => {
    const runs = { active: 0, most: 0 };
    const job = (): MethodDecorator[] => [cron('* * * * *', options), guard()];
    const work = async (one: Instance): Promise<void> => {
      runs.most = Math.max(runs.most, ++runs.active);
      await sleep(one, 30_000);
      runs.active--;
    };
    const first = await restart('03:00:45', job, work);
    await fixture.until('03:00:55');
    if (count === 2) {
      // so that the other instance gets the next tick of @OncePerTick
      first.network.conditions = () => 20;
      await start(job, work);
    }
    await fixture.until('03:02:59');
    expect([fixture.runsOf(JOB), runs.most, fixture.reported]).toEqual([
      ['03:00:00', '03:01:00', '03:02:00'],
      1,
      [],
    ]);
  });
});

describe('a startup hook', () => {
  /** Restarts across the tick, with a hook that takes a while. Each run takes ten seconds. */
  async function restartWith(
    guard: () => MethodDecorator,
    hook: (one: Instance, call: () => unknown) => unknown,
  ) {
    await fixture.cluster.stop(await start(() => [cron(), guard()]));
    await fixture.until('03:00:20');
    const runs = { active: 0, most: 0 };
    await fixture.start((one) => {
      const Job = providerWith([cron(undefined, { name: 'job' }), guard()], async () => {
        fixture.note(one.jobs.current);
        runs.most = Math.max(runs.most, ++runs.active);
        await sleep(one, 10_000);
        runs.active--;
      }) as Type<{ run(): unknown }>;
      const onApplicationBootstrap = async (): Promise<void> => {
        for (let turn = 0; turn < 50; turn++) await setImmediate();
        void hook(one, () => one.app.get(Job).run());
      };
      return [Job, { provide: 'hook', useValue: { onApplicationBootstrap } }];
    });
    await fixture.until('03:02:00');
    return runs.most;
  }

  it('that calls the job makes the late run unnecessary', async () => {
    await restartWith(LeaderOnly, (_one, call) => call());
    expect([fixture.runsOf(JOB), fixture.reported]).toEqual([['03:00:00'], []]);
  });

  it('that triggers the job gets its run before the late one', async () => {
    const most = await restartWith(OncePerTick, (one) => one.jobs.trigger(JOB));
    expect([most, fixture.runsOf(JOB)]).toEqual([1, ['03:00:20', '03:00:00']]);
  });

  it('that stops the timer prevents the late run', async () => {
    await restartWith(OncePerTick, (one) => one.app.get(SchedulerRegistry).getCronJob('job').stop());
    expect(fixture.ran).toEqual([]);
  });
});

it('the only leader reports an unrecorded tick if the server returns empty, because another instance may have run it', async () => {
  const server = new VolatileServer(fixture.cluster, true);
  const leader = await start(() => [cron(), LeaderOnly()]);
  await fixture.until('02:59:59');
  leader.cut('before');
  await fixture.until('03:00:20');
  server.rollBack();
  leader.heal();
  await fixture.until('03:02:00');
  expect([fixture.ran, fixture.reported]).toEqual([[], [`${JOB} missed data-lost`]]);
});

it('the only leader runs a tick that it could not record when a durable server returns', async () => {
  const leader = await start(() => [cron(), LeaderOnly()]);
  await fixture.until('02:59:59');
  leader.cut('before');
  await fixture.until('03:00:40');
  leader.heal();
  await fixture.until('03:02:00');
  expect([fixture.runsOf(JOB), fixture.reported]).toEqual([['03:00:00'], []]);
});

it('a tick that is still waiting for its lock after a late run is not fired again', async () => {
  const job = (): MethodDecorator[] => [
    cron('* * * * *', { waitForCompletion: true }),
    Locked('job', { wait: '2m' }),
  ];
  const instance = await restart('03:00:45', job, (one) => sleep(one, 20_000));
  await fixture.until('03:00:55');
  const request = instance.locks.using('job', { wait: '2m' }, () => sleep(instance, 15_000));
  await fixture.until('03:02:59');
  await request;
  expect(fixture.runsOf(JOB).filter((tick) => tick === '03:01:00')).toHaveLength(1);
});

it.each(['02:59:58', '03:00:05'])(
  'a successor of 0.13 that starts at %s reports the tick, which may have run without a record',
  async (time) => {
    const job = (): MethodDecorator[] => [cron(), LeaderOnly()];
    const old = await start(job);
    await fixture.until('02:59:51');
    const logs = new JobLogClient(runtimeOf(old.locks).context.server);
    const { confirmedSinceMs: _, ...plan } = (await logs.read(JOB)).data.plan!;
    await logs.add(JOB, { type: 'plan', plan: { ...plan, rules: { overlap: 'allow', misfire: 'skip' } } });
    old.crash();
    await fixture.until(time);
    await start(job);
    await fixture.until('03:01:00');
    expect([fixture.ran, fixture.reported]).toEqual([[], [`${JOB} missed not-started`]]);
  },
);

it.each([
  ['has no jobs', []],
  ['has other jobs', [providerWith([cron('0 4 * * *'), LeaderOnly()], () => undefined, 'Other')]],
])('the report names a leader that %s, and the follower does not run the tick', async (_what, providers) => {
  const api = await fixture.cluster.start('api', () => providers);
  await fixture.cluster.finish(api.app.get(LeaderService).waitForLeadership());
  await start(() => [cron(), LeaderOnly()]);
  await fixture.until('03:00:25');
  expect([fixture.ran, fixture.alerts.map(({ error }) => error)]).toEqual([
    [],
    [
      expect.stringMatching(
        /^No instance ran it\. api leads "default" and does not have this job\..*own group name/,
      ),
    ],
  ]);
});

it('a report does not blame a leader that has crashed', async () => {
  const job = (): MethodDecorator[] => [cron('*/2 * * * * *'), LeaderOnly()];
  const [leader] = [await start(job), await start(job)];
  await fixture.until('03:00:01');
  leader.crash();
  await fixture.until('03:01:00');
  expect(fixture.alerts.map(({ error }) => error)).toEqual([expect.not.stringContaining('does not have')]);
});
