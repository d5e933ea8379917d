import { describe, expect, it } from '@jest/globals';
import { Cron, Interval, SchedulerRegistry, type CronOptions } from '@nestjs/schedule';
import { CronTime } from 'cron';
import { LeaderOnly, LeaderService, Locked, OncePerTick, OnElected, Sharded } from 'nestjs-interlock';
import type { Instance } from '../../models/jobs/cluster.js';
import { at, ClusterFixture } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();
const cron = (): MethodDecorator => Cron('*/5 * * * * *', { name: 'timer' });

async function start(...decorators: MethodDecorator[]): Promise<Instance & { registry: SchedulerRegistry }> {
  const instance = await fixture.start((one) => [
    providerWith(decorators, () => fixture.note(one.jobs.current)),
  ]);
  return Object.assign(instance, { registry: instance.app.get(SchedulerRegistry) });
}

/** Stops a timer from 03:00:01 to 03:00:23. */
async function expectGap(stop: () => unknown, restart: () => unknown): Promise<void> {
  await fixture.until('03:00:01');
  await stop();
  await fixture.until('03:00:23');
  await restart();
  await fixture.until('03:01:01');
  const runs = fixture.runsOf('Job.run');
  const after = ['25', '30', '35', '40', '45', '50', '55'].map((second) => `03:00:${second}`);
  expect([runs.slice(runs.indexOf('03:00:00')), fixture.alerts]).toEqual([
    ['03:00:00', ...after, '03:01:00'],
    [],
  ]);
}

describe('the ticks of a stopped timer are neither reported nor caught up after its restart', () => {
  it.each<[string, () => MethodDecorator]>([
    ['@OncePerTick', () => OncePerTick()],
    ["misfire: 'all'", () => OncePerTick({ misfire: 'all' })],
    ['@Locked', () => Locked('key')],
    ['@LeaderOnly', () => LeaderOnly()],
    ['@Sharded', () => Sharded({ group: 'g', shards: 1 }) as MethodDecorator],
  ])('under %s', async (_kind, guard) => {
    const instances = [await start(cron(), guard()), await start(cron(), guard())];
    const timers = instances.map(({ registry }) => registry.getCronJob('timer'));
    await expectGap(
      () => timers.map((timer) => timer.stop()),
      () => timers.map((timer) => timer.start()),
    );
  });

  it('if it was deleted and added again', async () => {
    const { registry } = await start(cron(), OncePerTick({ misfire: 'all' }));
    const timer = registry.getCronJob('timer');
    await expectGap(
      () => registry.deleteCronJob('timer'),
      () => (registry.addCronJob('timer', timer), timer.start()),
    );
  });

  it('if it follows an override', async () => {
    const { registry, jobs } = await start(
      Cron('0 9 * * *', { name: 'timer' }),
      OncePerTick({ misfire: 'all' }),
    );
    await jobs.reschedule('Job.run', { cron: '*/5 * * * * *' });
    const timer = registry.getCronJob('timer');
    await expectGap(
      () => timer.stop(),
      () => timer.start(),
    );
  });

  it('if it is an interval', async () => {
    const { registry } = await start(Interval('timer', 5_000), OncePerTick({ misfire: 'all' }));
    await expectGap(
      () => registry.deleteInterval('timer'),
      () =>
        registry.addInterval(
          'timer',
          setInterval(() => undefined, 5_000),
        ),
    );
  });
});

it('ticks that are lost after the restart of a timer are still reported', async () => {
  const one = await start(cron(), Locked('key'));
  const timer = one.registry.getCronJob('timer');
  await fixture.until('03:00:01');
  await timer.stop();
  await fixture.until('03:00:12');
  timer.start();
  one.cut('before');
  await fixture.until('03:00:22');
  one.heal();
  await fixture.until('03:01:01');
  expect(fixture.alerts).toMatchObject([
    { outcome: 'missed', tick: new Date(at('03:00:15')), missedTicks: 1 },
  ]);
  expect(fixture.runsOf('Job.run')).toContain('03:00:20');
});

describe('an instance whose timer is stopped', () => {
  const LOST = ['05', '10', '15', '20', '25', '30', '35', '40'].map((second) => `03:00:${second}`);
  const missedTicks = (): number => fixture.alerts.reduce((sum, alert) => sum + (alert.missedTicks ?? 0), 0);

  async function startStopped(guard: MethodDecorator) {
    const instance = await start(cron(), guard);
    const timer = instance.registry.getCronJob('timer');
    await timer.stop();
    return Object.assign(instance, { timer });
  }

  describe.each<[string, () => MethodDecorator]>([
    ['@OncePerTick', () => OncePerTick()],
    ['@Locked', () => Locked('key')],
  ])('under %s', (_kind, guard) => {
    it.each(['exited', 'crashed'])('does not hide the ticks after the last running one %s', async (end) => {
      const worker = await start(cron(), guard());
      await startStopped(guard());
      await fixture.until('03:00:01');
      if (end === 'exited') await fixture.cluster.stop(worker);
      else worker.crash();
      await fixture.until('03:00:41');
      await start(cron(), guard());
      await fixture.until('03:02:01');
      const late = fixture.runsOf('Job.run').filter((tick) => LOST.includes(tick));
      expect([missedTicks(), late]).toEqual([LOST.length - 1, LOST.slice(-1)]);
    });

    it('does not hide them when it starts its own timer', async () => {
      const worker = await start(cron(), guard());
      const standby = await startStopped(guard());
      await fixture.until('03:00:01');
      worker.crash();
      await fixture.until('03:00:41');
      standby.timer.start();
      await fixture.until('03:02:01');
      expect(missedTicks()).toBe(LOST.length);
    });

    it('reports nothing if it stopped long before the others, once all have', async () => {
      const first = await startStopped(guard());
      const timer = (await start(cron(), guard())).registry.getCronJob('timer');
      await fixture.until('03:00:01');
      await timer.stop();
      await fixture.until('03:00:41');
      first.timer.start();
      await fixture.until('03:02:01');
      expect([fixture.runsOf('Job.run').filter((tick) => LOST.includes(tick)), fixture.alerts]).toEqual([
        [],
        [],
      ]);
    });
  });

  it('leaves the ticks from before its start to an instance that catches them up', async () => {
    const guard = () => OncePerTick({ misfire: 'all' });
    const worker = await start(cron(), guard());
    await fixture.until('03:00:01');
    await fixture.cluster.stop(worker);
    await fixture.until('03:00:21');
    await startStopped(guard());
    await fixture.until('03:00:41');
    const next = await start(cron(), guard());
    await fixture.until('03:01:11');
    const caughtUp = (await next.jobs.runs('Job.run')).filter(({ cause }) => cause === 'misfire');
    expect(caughtUp.map(({ replica }) => replica.split('~')[0])).toEqual(LOST.map(() => next.name));
    expect(fixture.runsOf('Job.run')).toEqual(expect.arrayContaining(LOST));
  });

  it('keeps the job stopped across its own restart', async () => {
    const guard = () => OncePerTick({ misfire: 'all' });
    const first = await start(cron(), guard());
    await fixture.until('03:00:01');
    await first.registry.getCronJob('timer').stop();
    await fixture.until('03:00:41');
    await fixture.cluster.stop(first);
    await fixture.until('03:01:11');
    const second = await startStopped(guard());
    await fixture.until('03:02:01');
    second.timer.start();
    await fixture.until('03:02:31');
    const inStop = fixture.runsOf('Job.run').filter((tick) => '03:00:00' < tick && tick <= '03:02:00');
    expect([inStop, fixture.alerts]).toEqual([[], []]);
  });
});

describe('an unnamed @Cron', () => {
  const HOURLY = '0 0 * * * *';
  const startBeside = (own: CronOptions, other: CronOptions): Promise<Instance> =>
    fixture.start((one) => [
      providerWith([Cron(HOURLY, own), OncePerTick()], () => fixture.note(one.jobs.current)),
      providerWith([Cron(HOURLY, other)], () => undefined, 'Other'),
    ]);

  it.each<[string, CronOptions]>([
    ['disabled', { disabled: true }],
    ['stopped', { name: 'other' }],
  ])('follows reschedule beside a %s one with its pattern', async (_state, other) => {
    const { app, jobs } = await startBeside({}, other);
    await app.get(SchedulerRegistry).getCronJobs().get('other')?.stop();
    await jobs.reschedule('Job.run', { cron: '10,20 0 3 * * *' });
    await fixture.until('03:01:00');
    expect([fixture.runsOf('Job.run'), fixture.alerts]).toEqual([['03:00:10', '03:00:20'], []]);
  });

  it('stays unlisted while it is disabled beside a running one with its pattern', async () => {
    const { jobs } = await startBeside({ disabled: true }, {});
    await fixture.until('03:01:00');
    expect([await jobs.list(), fixture.alerts]).toEqual([[], []]);
  });

  it('is not reported while it is stopped beside a running one with its pattern', async () => {
    const { app } = await startBeside({}, { name: 'other' });
    const timers = [...app.get(SchedulerRegistry).getCronJobs()].filter(([name]) => name !== 'other');
    await Promise.all(timers.map(async ([, timer]) => timer.stop()));
    await fixture.until('03:01:00');
    expect([timers.length, fixture.ran, fixture.alerts]).toEqual([1, [], []]);
  });

  it('follows setTime', async () => {
    const { registry } = await start(Cron(HOURLY), OncePerTick());
    for (const timer of registry.getCronJobs().values()) timer.setTime(new CronTime('10,20 0 3 * * *'));
    await fixture.until('03:01:00');
    expect([fixture.runsOf('Job.run'), fixture.alerts]).toEqual([['03:00:10', '03:00:20'], []]);
  });
});

it('a report of missed ticks does not call them consecutive if others between them ran', async () => {
  for (const [from, to] of [
    ['02:59:50', '03:00:01'],
    ['03:00:11', '03:00:16'],
  ] as const) {
    await fixture.until(from);
    const instance = await start(cron(), OncePerTick({ misfire: 'skip' }));
    await fixture.until(to);
    await fixture.cluster.stop(instance);
  }
  await fixture.until('03:00:26');
  await start(cron(), OncePerTick({ misfire: 'skip' }));
  await fixture.until('03:01:30');
  expect(fixture.runsOf('Job.run')).toContain('03:00:15');
  expect(fixture.alerts).toMatchObject([
    {
      missedTicks: 4,
      error: expect.stringContaining(
        'No instance ran it or 3 of the earlier ticks, starting at 2026-06-01T03:00:05Z. They are not consecutive.',
      ),
    },
  ]);
});

it.each([
  ['resigns', false],
  ['keeps leading for an @OnElected method', true],
])('a leader whose only timer is stopped %s', async (_, hasListener) => {
  const { app } = await fixture.start(() => [
    providerWith([cron(), LeaderOnly()], () => undefined),
    ...(hasListener ? [providerWith([OnElected()], () => undefined, 'Feed')] : []),
  ]);
  await start(cron(), LeaderOnly());
  await app.get(SchedulerRegistry).getCronJob('timer').stop();
  await fixture.pass(11_000);
  expect(app.get(LeaderService).isLeader()).toBe(hasListener);
});
