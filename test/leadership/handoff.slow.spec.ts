import { describe, expect, it } from '@jest/globals';
import { Cron, Interval, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import {
  JobHandler,
  LeaderOnly,
  LeaderService,
  Locked,
  OncePerTick,
  OnElected,
  Sharded,
  ShardService,
} from 'nestjs-interlock';
import { sleep } from '../../lib/common/time/timeouts.js';
import { variants } from '../support/variants.js';
import type { Instance } from '../models/jobs/cluster.js';
import { at, ClusterFixture, timeOf } from '../jobs/support/cluster-fixture.js';
import { providerWith } from '../jobs/support/provider-with.js';

const JOB = 'Job.run';
const fixture = new ClusterFixture({ shutdownTimeout: '60s' });

type Decorators = () => MethodDecorator[];
const everySecond = (options = {}): MethodDecorator => Cron('* * * * * *', options);
const sharded = (shards = 1): MethodDecorator => Sharded({ group: 'g', shards }) as MethodDecorator;
const leaderJob: Decorators = () => [everySecond(), LeaderOnly()];
const leads = ({ app }: Instance): boolean => app.get(LeaderService).isLeader();

/** Starts an instance with the job under test, and a method `Slow.run` that takes 40 s. */
function start(job: Decorators, slow: Decorators = () => [], jobMs = 0): Promise<Instance> {
  return fixture.start((one) => [
    providerWith(job(), () => (fixture.note(one.jobs.current), sleep(one, jobMs))),
    providerWith(slow(), () => sleep(one, 40_000), 'Slow'),
  ]);
}

/** Expects each tick of a span to have run once and in order, without an alert or a warning. */
async function expectEveryTick(first: string, last: string): Promise<void> {
  await fixture.until(`${last}.500`);
  const count = (at(last) - at(first)) / 1_000 + 1;
  const ticks = Array.from({ length: count }, (_, nth) => timeOf(new Date(at(first) + nth * 1_000)));
  const ran = fixture.runsOf(JOB).filter((tick) => tick >= first);
  expect([ran, fixture.reported, fixture.logged]).toEqual([ticks, [], []]);
}

describe('an instance that shuts down', () => {
  const slowLeaderJob: Decorators = () => [Cron('0 3 * * *', { timeZone: 'UTC' }), LeaderOnly()];

  it.each<[string, Decorators, Decorators]>([
    ['leadership', leaderJob, () => [JobHandler('slow')]],
    ['leadership of one group', leaderJob, () => [JobHandler('slow'), LeaderOnly('other')]],
    ['shards', () => [everySecond(), sharded()], () => [JobHandler('slow')]],
  ])('hands off its %s while it waits for an unrelated job', async (_what, job, slow) => {
    const old = await start(job, slow);
    await start(job);
    await old.jobs.schedule('slow', { handler: 'slow', at: at('03:00:00') });
    await fixture.until('03:00:01.500');
    void old.close();
    await fixture.until('03:00:12.500');
    // the next owner of a shard runs the current tick before those that it finds left over
    fixture.ran.sort();
    await expectEveryTick('03:00:00', '03:00:12');
  });

  /** Shuts the leader down while its slow job keeps the term until 03:00:40. */
  async function handOff(job: Decorators, jobMs: number): Promise<Instance> {
    const old = await start(job, slowLeaderJob, jobMs);
    const next = await start(job, slowLeaderJob, jobMs);
    await fixture.until('03:00:01.500');
    void old.close();
    await fixture.until('03:00:39');
    expect(leads(old)).toBe(true);
    return next;
  }

  it.each(
    variants<[string, Decorators, number]>(
      [
        ['@LeaderOnly', leaderJob, 0],
        ['@LeaderOnly, with runs that overlap', leaderJob, 1_500],
        ['@LeaderOnly and @OncePerTick', () => [...leaderJob(), OncePerTick()], 0],
      ],
      2,
    ),
  )(
    'leads until its own job ends, and its successor runs the latest tick under %s',
    async (_kind, job, ms) => {
      await handOff(job, ms);
      await fixture.until('03:01:20');
      expect(
        fixture
          .runsOf(JOB)
          .filter((tick) => tick < '03:00:40')
          .at(-1),
      ).toBe('03:00:01');
      expect(fixture.alerts.splice(0)).toMatchObject([{ outcome: 'missed', missedTicks: 38 }]);
      expect(fixture.logged.splice(0)).toEqual([expect.stringContaining('was due but did not run')]);
      await expectEveryTick('03:00:40', '03:01:20');
    },
  );

  it("leaves every tick to its successor under misfire: 'all'", async () => {
    await handOff(() => [...leaderJob(), OncePerTick({ misfire: 'all' })], 300);
    await expectEveryTick('03:00:00', '03:01:20');
  });

  it.each(
    variants<[string, Decorators]>(
      [
        ['@LeaderOnly', () => []],
        ["overlap: 'skip'", () => [OncePerTick({ overlap: 'skip' })]],
        ['@Locked', () => [Locked('job')]],
      ],
      1,
    ),
  )(
    'has the earlier ticks skipped, and the next one wait for the late run, under %s',
    async (_kind, more) => {
      const { jobs } = await handOff(() => [Cron('0,21,28,42 * * * * *'), LeaderOnly(), ...more()], 5_000);
      await fixture.until('03:00:44.900');
      expect(fixture.runsOf(JOB)).toEqual(['03:00:00', '03:00:28']);
      await fixture.until('03:00:59');
      const history = (await jobs.runs(JOB)).map(
        ({ tick, outcome, reason = outcome }) => `${timeOf(tick)} ${reason}`,
      );
      expect(history).toEqual(['03:00:42 done', '03:00:28 done', '03:00:21 superseded', '03:00:00 done']);
      await fixture.until('03:01:30');
      expect([fixture.reported, fixture.logged]).toEqual([[], []]);
    },
  );

  it('causes no overlap under waitForCompletion', async () => {
    const job: Decorators = () => [everySecond({ waitForCompletion: true }), LeaderOnly()];
    const old = await start(job, slowLeaderJob, 1_700);
    const { jobs } = await start(job, slowLeaderJob, 1_700);
    await fixture.until('03:00:35.500');
    void old.close();
    await fixture.until('03:00:50');
    const runs = (await jobs.runs(JOB)).filter(({ outcome }) => outcome === 'done').reverse();
    expect(runs.filter((run, nth) => run.startedAt < (runs[nth - 1]?.endedAt ?? 0))).toEqual([]);
    await fixture.until('03:01:20');
    expect([fixture.reported, fixture.logged]).toEqual([[], []]);
    expect(fixture.runsOf(JOB)).toContain('03:00:40');
  });

  it("leaves the last tick of an earlier downtime to be caught up under misfire: 'last'", async () => {
    const job: Decorators = () => [Cron('*/10 * * * * *'), LeaderOnly(), OncePerTick({ misfire: 'last' })];
    const first = await start(job);
    await fixture.until('03:00:08');
    await fixture.cluster.stop(first);
    await fixture.until('03:00:25');
    const second = await start(job);
    await start(job);
    await fixture.until('03:00:31');
    await fixture.cluster.stop(second);
    await fixture.until('03:01:20');
    expect(fixture.runsOf(JOB)).toContain('03:00:20');
  });

  it('does not count the ticks that waitForCompletion has skipped toward the length of the handoff', async () => {
    const job: Decorators = () => [everySecond({ waitForCompletion: true }), LeaderOnly()];
    const old = await start(job, undefined, 26_500);
    await fixture.pass(3_000);
    await fixture.cluster.stop(old);
    await fixture.pass(4_000);
    await start(job);
    await fixture.pass(60_000);
    expect(fixture.reported).toEqual([]);
  });

  it('leaves the ticks of a longer downtime to be reported', async () => {
    const old = await start(leaderJob);
    await fixture.until('03:00:00.500');
    await fixture.cluster.stop(old);
    await fixture.until('03:00:12.500');
    await start(leaderJob);
    await fixture.until('03:00:40');
    expect(fixture.alerts).toMatchObject([{ outcome: 'missed', missedTicks: 12 }]);
    expect(fixture.runsOf(JOB)).not.toContain('03:00:12');
  });
});

it('an only instance that resigns runs the latest tick between its terms', async () => {
  const { app } = await start(leaderJob);
  await fixture.until('03:00:00.500');
  await fixture.cluster.finish(app.get(LeaderService).resign());
  await expectEveryTick('03:00:02', '03:00:30');
});

it('a leader that is partitioned hands off no tick, because an instance may run some without a record', async () => {
  const old = await start(leaderJob);
  await start(leaderJob);
  await fixture.until('03:00:00.500');
  old.cut('before');
  await fixture.until('03:00:40');
  expect(fixture.runsOf(JOB)).not.toContain('03:00:01');
  expect(fixture.reported).toContain(`${JOB} missed not-started`);
});

describe('an instance whose timers are stopped', () => {
  const stopTimers = ({ app }: Instance): void =>
    app
      .get(SchedulerRegistry)
      .getCronJobs()
      .forEach((timer) => void timer.stop());
  const deleteTimers = ({ app }: Instance): void => {
    const registry = app.get(SchedulerRegistry);
    for (const name of registry.getCronJobs().keys()) registry.deleteCronJob(name);
    for (const name of registry.getIntervals()) registry.deleteInterval(name);
  };
  const shardsOf = ({ app }: Instance): number => app.get(ShardService).owned('g').length;

  it.each(
    variants<[string, Decorators, typeof stopTimers]>(
      [
        ['a stopped timer', () => [everySecond({ name: 'timer' }), LeaderOnly()], stopTimers],
        ['a stopped timer without a name', leaderJob, stopTimers],
        ['a deleted timer', leaderJob, deleteTimers],
      ],
      1,
    ),
  )('hands off the leadership with the latest tick of %s', async (_kind, job, stop) => {
    const web = await start(job);
    await start(job);
    await fixture.until('03:00:00.500');
    stop(web);
    await expectEveryTick('03:00:02', '03:00:30');
  });

  it('does not keep the leadership for a @Timeout method', async () => {
    const warmUp: Decorators = () => [Timeout(1_000), LeaderOnly()];
    const web = await start(leaderJob, warmUp);
    await start(leaderJob, warmUp);
    await fixture.until('03:00:35.500');
    stopTimers(web);
    await expectEveryTick('03:00:35', '03:00:45');
  });

  it('hands off to a worker that starts later, and leads again when its interval is back', async () => {
    const job: Decorators = () => [Interval(5_000), LeaderOnly()];
    const web = await start(job);
    deleteTimers(web);
    await fixture.pass(10_000);
    const worker = await start(job);
    await fixture.pass(6_000);
    expect([leads(worker), fixture.ran.length]).toEqual([true, 1]);
    web.app.get(SchedulerRegistry).addInterval(
      'again',
      setInterval(() => undefined, 5_000),
    );
    deleteTimers(worker);
    await fixture.pass(6_000);
    expect([leads(web), fixture.logged]).toEqual([true, []]);
  });

  it('keeps a stable leader, which serves trigger, if all instances have stopped theirs', async () => {
    const all = [await start(leaderJob), await start(leaderJob), await start(leaderJob)] as const;
    const terms = (): unknown[] => all.map(({ app }) => app.get(LeaderService).term());
    all.forEach(stopTimers);
    await fixture.pass(20_000);
    const before = terms();
    await all[0].jobs.trigger(JOB);
    await fixture.pass(30_000);
    expect([terms(), fixture.ran.length, fixture.logged]).toEqual([before, 1, []]);
    await fixture.cluster.stop(...all.filter(leads));
    await fixture.pass(3_000);
    expect(all.filter(leads)).toHaveLength(1);
  });

  it.each<[string, Decorators, Decorators]>([
    ['an @OnElected method', leaderJob, () => [OnElected()]],
    ['a leader-only method', leaderJob, () => [LeaderOnly()]],
    ['another timer', leaderJob, () => [Interval(3_600_000), LeaderOnly()]],
    ['a sharded method', () => [everySecond(), sharded()], () => [sharded()]],
  ])('warns once if it stays for %s while another instance could run the job', async (_kind, job, other) => {
    stopTimers(await start(job, other));
    await fixture.pass(10_000);
    expect(fixture.logged).toEqual([]);
    await start(job, other);
    await fixture.pass(10_000);
    expect(fixture.logged.filter((line) => line.includes('timer is stopped'))).toEqual([
      expect.stringMatching(/^Job\.run /),
    ]);
  });

  it.each<[string, MethodDecorator]>([
    ['is disabled', everySecond({ disabled: true })],
    ['waits for its initialDelay', everySecond({ initialDelay: 60_000 })],
    ['has had its only tick', Cron(new Date(at('02:59:52')))],
  ])('does not include one whose timer %s', async (_state, timer) => {
    const first = await start(
      () => [timer, LeaderOnly()],
      () => [LeaderOnly()],
    );
    await start(
      () => [timer, LeaderOnly()],
      () => [LeaderOnly()],
    );
    await fixture.pass(10_000);
    expect([leads(first), fixture.logged]).toEqual([true, []]);
  });

  it('owns shards only while no instance has a running timer', async () => {
    const job: Decorators = () => [everySecond(), sharded(4)];
    const both = [await start(job), await start(job)] as const;
    stopTimers(both[0]);
    await fixture.pass(45_000);
    expect([both.map(shardsOf), fixture.reported]).toEqual([[0, 4], []]);
    stopTimers(both[1]);
    await fixture.pass(10_000);
    expect([both.map(shardsOf), fixture.logged]).toEqual([[2, 2], []]);
  });
});
