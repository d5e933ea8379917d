/** Without `misfire`, the latest tick that no instance has started runs late. The job model has the random cases. */
import { describe, expect, it } from '@jest/globals';
import { Cron, type CronOptions } from '@nestjs/schedule';
import { LeaderOnly, LeaderService, Locked, OncePerTick, Sharded } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { JobLogClient } from '../../../lib/jobs/records/job-log-client.js';
import { runtimeOf } from '../../../lib/locks/runtime-of.js';
import type { Instance } from '../../models/jobs/cluster.js';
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

it.each([
  ['delays the next tick', {}, 40_000, ['03:00:00', '03:01:00']],
  ['makes waitForCompletion skip the next tick', { waitForCompletion: true }, 40_000, ['03:00:00']],
])("a leader's late run %s", async (_what, options, runMs, ran) => {
  const runs = { active: 0, most: 0 };
  await restart(
    '03:00:50',
    () => [cron('* * * * *', options), LeaderOnly()],
    async (one) => {
      runs.most = Math.max(runs.most, ++runs.active);
      await sleep(one, runMs);
      runs.active--;
    },
  );
  await fixture.until('03:01:59');
  expect([fixture.runsOf(JOB), runs.most, fixture.reported]).toEqual([ran, 1, []]);
});

it('the tick of a plan that 0.13 has written is reported, because its only leader runs without a record', async () => {
  const job = (): MethodDecorator[] => [cron(), LeaderOnly()];
  const old = await start(job);
  await fixture.until('02:59:51');
  const logs = new JobLogClient(runtimeOf(old.locks).context.server);
  const { confirmedSinceMs: _, ...plan } = (await logs.read(JOB)).data.plan!;
  await logs.add(JOB, { type: 'plan', plan: { ...plan, rules: { overlap: 'allow', misfire: 'skip' } } });
  old.crash();
  await fixture.until('03:00:05');
  await start(job);
  await fixture.until('03:01:00');
  expect([fixture.ran, fixture.reported]).toEqual([[], [`${JOB} missed not-started`]]);
});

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
