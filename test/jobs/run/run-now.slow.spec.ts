import { describe, expect, it } from '@jest/globals';
import { Inject, type Type } from '@nestjs/common';
import { Cron, Interval, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { JobHandler, LeaderOnly, OncePerTick, Sharded } from 'nestjs-interlock';
import type { Instance } from '../../models/jobs/cluster.js';
import { afterRoute, asRoute } from '../support/as-route.js';
import { ClusterFixture, hang } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();
const nightly = (): MethodDecorator => Cron('0 3 * * *', { name: 'nightly', timeZone: 'UTC' });

async function start(
  decorators: MethodDecorator[],
  name?: string,
): Promise<Instance & { call(): Promise<void> }> {
  const Job = providerWith(decorators, () => fixture.note(instance.jobs.current), name);
  const instance: Instance = await fixture.start(() => [Job]);
  return Object.assign(instance, {
    call: () => instance.app.get(Job as Type<{ run(): Promise<void> }>).run(),
  });
}

describe('a direct call of a @OncePerTick method', () => {
  it.each<[string, () => MethodDecorator, string]>([
    ['no tick is due', nightly, '02:59:55'],
    ['its tick has run', nightly, '03:00:05'],
    ['it is an interval', () => Interval(3_600_000), '02:59:55'],
  ])('warns once and names trigger if %s', async (_case, timer, time) => {
    const one = await start([timer(), OncePerTick()]);
    await fixture.until(time);
    await one.call();
    await one.call();
    expect(fixture.logged).toEqual([
      expect.stringMatching(/^Job\.run was called directly.*trigger\("Job\.run"\)/),
    ]);
  });

  it('does not warn if it runs', async () => {
    await fixture.until('03:00:05');
    await (await start([nightly(), OncePerTick()])).call();
    expect([fixture.ran, fixture.logged]).toEqual([['Job.run 03:00:00'], []]);
  });

  it.each<[string, () => MethodDecorator]>([
    ['cron job', () => Cron('*/5 * * * * *')],
    ['interval', () => Interval(5_000)],
  ])("is not confused with the scheduler's skipped calls of a %s", async (_kind, timer) => {
    await start([timer(), OncePerTick()]);
    await fixture.pass(1_500);
    await start([timer(), OncePerTick()]);
    await fixture.pass(20_000);
    expect([fixture.ran.length, fixture.logged]).toEqual([4, []]);
  });
});

describe.each<[string, () => MethodDecorator]>([
  ['@LeaderOnly', () => LeaderOnly()],
  ['@Sharded', () => Sharded({ group: 'imports', shards: 1 }) as MethodDecorator],
])('a direct call of a %s method on the instance that does not run it', (_name, guard) => {
  it('warns once if a route has left it to a timer, and names a trigger that runs it', async () => {
    const both = [await start([Cron('0 5 * * *'), guard()]), await start([Cron('0 5 * * *'), guard()])];
    await fixture.pass(30_000);
    for (const one of [...both, ...both]) await afterRoute(() => one.call());
    expect([fixture.ran.length, fixture.logged]).toEqual([
      2,
      [expect.stringMatching(/^Job\.run was called directly and did not run.*trigger\("Job\.run"\)/)],
    ]);
    await fixture.pass(1_000);
    await both[1]!.jobs.trigger('Job.run');
    await fixture.pass(10_000);
    expect(fixture.ran).toHaveLength(3);
  });

  it('is silent in the ticks of a cron job that a route has restarted', async () => {
    let calls = 0;
    const providers = (instance: Instance): Type[] => {
      const Job = providerWith([nightly(), guard()], () => undefined) as Type<{ run(): Promise<void> }>;
      const call = (): Promise<void> => (calls++, instance.app.get(Job).run());
      return [Job, providerWith([Cron('*/10 * * * * *', { name: 'caller' })], call, 'Caller') as Type];
    };
    for (const { app } of [await fixture.start(providers), await fixture.start(providers)]) {
      const timer = app.get(SchedulerRegistry).getCronJob('caller');
      void timer.stop();
      void asRoute(() => (timer.start(), hang()));
    }
    await fixture.pass(40_000);
    expect([calls, fixture.logged]).toEqual([8, []]);
  });

  it('is silent without a schedule', async () => {
    const both = [await start([guard()]), await start([guard()])];
    await fixture.pass(30_000);
    for (const one of both) await asRoute(() => one.call());
    expect([fixture.ran.length, fixture.logged]).toEqual([1, []]);
  });

  it.each<[string, () => MethodDecorator[]]>([
    ['a bootstrap hook', () => []],
    ['a cron job without a guard', () => [Cron('*/10 * * * * *')]],
    ['an interval without a guard', () => [Interval(10_000)]],
    ['a timeout without a guard', () => [Timeout(10_000)]],
    ['a once-per-tick job', () => [Cron('*/10 * * * * *'), OncePerTick()]],
  ])('is silent in %s, and for its own timer', async (_caller, decorators) => {
    let calls = 0;
    const providers = (): Type[] => {
      const Job = providerWith([Interval(10_000), guard()], () => undefined) as Type;
      class Caller {
        constructor(@Inject(Job) private readonly job: { run(): Promise<void> }) {}

        onApplicationBootstrap(): void {
          if (decorators().length === 0) void this.call();
        }

        async call(): Promise<void> {
          await new Promise((resolve) => {
            setTimeout(resolve, 2_000);
          });
          calls++;
          await this.job.run();
        }
      }
      const method = Object.getOwnPropertyDescriptor(Caller.prototype, 'call');
      Object.defineProperty(
        Caller.prototype,
        'call',
        Reflect.decorate(decorators(), Caller.prototype, 'call', method),
      );
      return [Job, Caller];
    };
    await fixture.start(providers);
    await fixture.start(providers);
    await fixture.pass(40_000);
    expect(calls).toBeGreaterThan(1);
    expect(fixture.logged).toEqual([]);
  });
});

describe('the name of a timer', () => {
  it.each(['the same', 'another'])('selects its job in %s process', async (where) => {
    const one = await start([nightly(), OncePerTick()]);
    const { jobs } = where === 'another' ? await fixture.start() : one;
    await jobs.pause('nightly');
    await jobs.reschedule('nightly', { cron: '0 4 * * *' });
    const id = await jobs.trigger('nightly');
    await fixture.pass(5_000);
    expect(await jobs.runs('nightly')).toMatchObject([{ id, job: 'Job.run', outcome: 'done' }]);
    expect(await jobs.list()).toMatchObject([{ job: 'Job.run', paused: true, pattern: '0 4 * * *' }]);
    await jobs.resume('nightly');
    expect([await jobs.list(), fixture.logged]).toMatchObject([[{ paused: false }], []]);
  });

  it('selects a leader-only interval', async () => {
    const { jobs } = await start([Interval('hourly', 3_600_000), LeaderOnly()]);
    expect(await jobs.trigger('hourly')).toMatch(/^Job\.run@/);
  });

  it('yields to a job of that name', async () => {
    const { jobs } = await start([nightly(), OncePerTick()]);
    await start([JobHandler('work')]);
    await jobs.schedule('nightly', { handler: 'work', every: '1h' });
    expect(await jobs.trigger('nightly')).toMatch(/^nightly@/);
  });

  it('is refused with the names of its jobs if several have it', async () => {
    const { jobs } = await start([nightly(), OncePerTick()], 'Reports');
    await start([nightly(), OncePerTick()], 'Backups');
    await expect(jobs.pause('nightly')).rejects.toThrow('use one of "Backups.run", "Reports.run"');
  });
});
