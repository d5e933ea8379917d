import { describe, expect, it } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { JobHandler, Locked, OncePerTick, type OncePerTickOptions } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { currentRunScope } from '../../../lib/jobs/run-scope.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { at, ClusterFixture, timeOf } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const JOB = 'Job.run';
const HOURLY = '0 * * * *';
const HOUR_MS = 3_600_000;
/** The ticks from 04:00 to 15:00. */
const MISSED = Array.from({ length: 12 }, (_, index) => timeOf(new Date(at('04:00:00') + index * HOUR_MS)));

const lockedBy = (partOf: (tick: Date) => string | number, options = {}) =>
  Locked(() => `window:${partOf(currentRunScope()!.run.tick)}`, options) as MethodDecorator;

type Options = Pick<OncePerTickOptions, 'overlap' | 'atMost'>;
type Kind = keyof typeof DECORATORS;

const DECORATORS = {
  cron: (options: Options) => [Cron(HOURLY), OncePerTick({ misfire: 'all', ...options })],
  interval: (options: Options) => [Interval(HOUR_MS), OncePerTick({ misfire: 'all', ...options })],
  waitForCompletion: (options: Options) => [
    Cron(HOURLY, { waitForCompletion: true }),
    OncePerTick({ misfire: 'all', ...options }),
  ],
  locked: (options: Options) => [Cron(HOURLY), OncePerTick({ misfire: 'all', ...options }), Locked('job')],
  registered: () => [],
  stored: () => [JobHandler('handler')],
} satisfies Record<string, (options: Options) => MethodDecorator[]>;

describe("misfire: 'all' after a long downtime", () => {
  const fixture = new ClusterFixture();

  /** Returns when the first of `count` new instances has begun the catch-up. Each run takes two seconds. */
  async function catchUp(kind: Kind, options: Options, count = 1) {
    const runs = { active: 0, most: 0 };
    const start = async (): Promise<Instance> => {
      const work = async (one: Instance): Promise<void> => {
        fixture.note(one.jobs.current);
        runs.most = Math.max(runs.most, ++runs.active);
        await sleep(one, 2_000);
        runs.active--;
      };
      const instance = await fixture.start((one) => [
        providerWith(DECORATORS[kind](options), () => work(one)),
      ]);
      const settings = { cron: HOURLY, timeZone: 'UTC', misfire: 'all', ...options } as const;
      if (kind === 'registered') await instance.jobs.register(JOB, settings, () => work(instance));
      if (kind === 'stored') await instance.jobs.schedule(JOB, { ...settings, handler: 'handler' });
      return instance;
    };
    const friday = await start();
    await fixture.until('03:00:10');
    await fixture.cluster.stop(friday);
    await fixture.until('15:10:00');
    fixture.ran.length = 0;
    const first = await start();
    for (let nth = 1; nth < count; nth++) await start();
    for (let step = 0; step < 100 && fixture.ran.length === 0; step++) await fixture.pass(500);
    return { runs, first, start };
  }

  it.each<Kind>(['cron', 'interval', 'registered'])(
    'runs five ticks of a %s job at a time on all instances together, oldest first',
    async (kind) => {
      const { runs } = await catchUp(kind, {}, 2);
      await fixture.pass(7_000);
      expect([runs.most, fixture.runsOf(JOB), fixture.reported]).toEqual([5, MISSED, []]);
    },
  );

  it.each<[Kind, Options]>([
    ['cron', { overlap: 'skip' }],
    ['interval', { overlap: 'queue' }],
    ['registered', { overlap: 'skip' }],
    ['stored', { overlap: 'skip' }],
    ['waitForCompletion', {}],
    ['locked', {}],
  ])('gives each tick of a %s job with %j its whole atMost', async (kind, options) => {
    const { runs } = await catchUp(kind, { ...options, atMost: '3s' }, 2);
    await fixture.pass(26_000);
    expect([runs.most, fixture.runsOf(JOB), fixture.reported]).toEqual([1, MISSED, []]);
  });

  it('loses only the tick in progress to a crash', async () => {
    const { first, start } = await catchUp('cron', { overlap: 'queue', atMost: '3s' });
    first.crash();
    await start();
    await fixture.pass(70_000);
    expect([fixture.runsOf(JOB), fixture.reported]).toEqual([MISSED, [`${JOB} died crashed`]]);
  });

  it.each<Kind>(['cron', 'registered', 'stored'])(
    'is postponed by each pause of a %s job, which skips its own ticks',
    async (kind) => {
      const { first } = await catchUp(kind, { overlap: 'queue' });
      const { cluster } = fixture;
      await cluster.finish(first.jobs.pause(JOB));
      await fixture.pass(10_000);
      expect(fixture.runsOf(JOB)).toEqual(MISSED.slice(0, 1));
      await cluster.finish(first.jobs.resume(JOB));
      await fixture.pass(5_000);
      await cluster.finish(first.jobs.pause(JOB));
      await fixture.pass(3_000);
      cluster.block(HOUR_MS);
      await fixture.pass(20_000);
      await cluster.finish(first.jobs.resume(JOB));
      await fixture.pass(40_000);
      expect([fixture.runsOf(JOB), fixture.reported]).toEqual([MISSED, []]);
    },
  );
});

describe('a catch-up', () => {
  const fixture = new ClusterFixture();

  const starvationWarnings = () => fixture.logged.filter((line) => line.includes('cannot catch up'));

  /** Stops the only instance after the tick of 03:00, and starts the next one at `backAt`. */
  async function restart(providers: Parameters<ClusterFixture['start']>[0], backAt: string) {
    const first = await fixture.start(providers);
    await fixture.until('03:00:10');
    await fixture.cluster.stop(first);
    await fixture.until(backAt);
    fixture.ran.length = fixture.alerts.length = 0;
    return fixture.start(providers);
  }

  it.each<[string, () => MethodDecorator[]]>([
    ["overlap: 'queue'", () => [OncePerTick({ misfire: 'all', overlap: 'queue' })]],
    [
      'a shared @Locked',
      () => [OncePerTick({ misfire: 'all', atMost: '5m' }), Locked('job', { mode: 'shared' })],
    ],
    [
      'a @Locked with a key for each tick',
      () => [OncePerTick({ misfire: 'all', atMost: '5m' }), lockedBy((tick) => tick.toISOString())],
    ],
  ])('goes on under %s although the job is never idle', async (_name, guards) => {
    const work = async (one: Instance): Promise<void> => {
      fixture.note(one.jobs.current);
      await sleep(one, 61_000);
    };
    await restart((one) => [providerWith([Cron('* * * * *'), ...guards()], () => work(one))], '03:03:50');
    await fixture.until('03:11:00');
    expect(fixture.runsOf(JOB)).toEqual(expect.arrayContaining(['03:01:00', '03:02:00', '03:03:00']));
  });

  it.each([{}, { atMost: '5m' } as const])(
    'goes on among overlapping runs that fail, with %j',
    async (limit) => {
      const work = async (one: Instance): Promise<void> => {
        fixture.note(one.jobs.current);
        if (Date.now() < at('03:01:00')) return;
        await sleep(one, 150_000);
        if (one.jobs.current?.cause === 'cron') throw new Error('planned');
      };
      const guards = () => [
        OncePerTick({ misfire: 'all', ...limit }),
        lockedBy((tick) => tick.toISOString()),
      ];
      await restart((one) => [providerWith([Cron('* * * * *'), ...guards()], () => work(one))], '03:03:50');
      await fixture.until('03:15:00');
      expect(fixture.runsOf(JOB)).toEqual(expect.arrayContaining(['03:01:00', '03:02:00', '03:03:00']));
    },
  );

  it.each([{}, { wait: 0, onBusy: 'skip' } as const])(
    'stays pending while one other run holds its @Locked with %j',
    async (options) => {
      const work = (one: Instance): Promise<void> => {
        fixture.note(one.jobs.current);
        return sleep(one, one.jobs.current?.cause === 'manual' ? 49_000 : 20_000);
      };
      const guards = () => [OncePerTick({ misfire: 'all', atMost: '50s' }), Locked('job', options)];
      const { jobs } = await restart(
        (one) => [providerWith([Cron(HOURLY), ...guards()], () => work(one))],
        '15:10:00',
      );
      await fixture.until('15:10:10');
      await fixture.cluster.finish(jobs.pause(JOB));
      await fixture.until('15:11:00');
      await fixture.cluster.finish(jobs.trigger(JOB));
      await fixture.pass(1_000);
      await fixture.cluster.finish(jobs.resume(JOB));
      await fixture.until('15:16:00');
      expect([fixture.runsOf(JOB).toSorted(), fixture.reported]).toEqual([[...MISSED, '15:11:00'], []]);
    },
  );

  it.each([
    ['a template', Locked('job')],
    ['a function', Locked(() => 'job')],
  ] as [string, MethodDecorator][])(
    'does not use up the atMost of regular runs that queue for one key from %s',
    async (_name, locked) => {
      const work = (one: Instance): Promise<void> => {
        fixture.note(one.jobs.current);
        return sleep(one, one.jobs.current?.cause === 'cron' ? 50_000 : 70_000);
      };
      const guards = () => [OncePerTick({ misfire: 'all', atMost: '2m' }), locked];
      await restart((one) => [providerWith([Cron('* * * * *'), ...guards()], () => work(one))], '03:03:50');
      await fixture.until('03:21:00');
      expect(fixture.runsOf(JOB)).toEqual(expect.arrayContaining(['03:01:00', '03:02:00', '03:03:00']));
      expect([fixture.reported, starvationWarnings()]).toEqual([[], []]);
    },
  );

  const rotating = (tick: Date): number => tick.getUTCMinutes() % 5;

  it.each([
    ['warns if a rotating key could use up atMost', lockedBy(rotating), '2m', 1, 1],
    ['warns if a rotating key could be refused', lockedBy(rotating, { wait: 0 }), '20m', 1, 1],
    ['warns if a rotating key outlasts its run', lockedBy(rotating, { minHold: '2m' }), '20m', 1, 1],
    ['runs if atMost leaves time to wait for a rotating key', lockedBy(rotating), '20m', 8, 0],
    ['runs if the key is the start of a window', lockedBy((tick) => Number(tick) - 60_000), '6m', 8, 0],
    ['runs if the key contains the tick', lockedBy((tick) => tick.toISOString()), '2m', 8, 0],
  ] as const)('fails no run of a busy job, and %s', async (_name, locked, atMost, caughtUp, warnings) => {
    const work = async (one: Instance): Promise<void> => {
      fixture.note(one.jobs.current);
      if (Date.now() > at('03:01:00')) await sleep(one, 110_000);
    };
    const guards = () => [OncePerTick({ misfire: 'all', atMost }), locked];
    await restart((one) => [providerWith([Cron('* * * * *'), ...guards()], () => work(one))], '03:08:58');
    await fixture.until('03:40:00');
    expect(fixture.reported).toEqual([]);
    // The first catch-up starts before any regular run.
    expect(fixture.runsOf(JOB).filter((tick) => tick < '03:09')).toHaveLength(caughtUp);
    expect(starvationWarnings()).toHaveLength(warnings);
  });

  it('holds up a job that depends on it, whose skipped ticks are reported', async () => {
    const first = (one: Instance) => sleep(one, one.jobs.current?.cause === 'misfire' ? 100_000 : 1_000);
    await restart(
      (one) => [
        providerWith([Cron('* * * * *'), OncePerTick({ misfire: 'all' })], () => first(one), 'First'),
        providerWith([Cron('* * * * *'), OncePerTick({ after: 'First.run', misfire: 'skip' })], () =>
          fixture.note(one.jobs.current),
        ),
      ],
      '03:20:10',
    );
    await fixture.until('03:23:30');
    expect(fixture.runsOf(JOB)).toEqual([]);
    expect(fixture.reported.filter((line) => line === `${JOB} skipped superseded`)).toHaveLength(2);
    await fixture.until('03:28:30');
    expect(fixture.runsOf(JOB)).toContain('03:28:00');
  });

  it('gives each of its retries the whole atMost', async () => {
    const options = {
      misfire: 'all',
      overlap: 'skip',
      atMost: '3s',
      retry: { times: 1, backoff: '20s' },
    } as const;
    const work = async (one: Instance): Promise<void> => {
      const run = one.jobs.current;
      if (run?.cause === 'misfire') throw new Error('not yet');
      await sleep(one, 2_000);
      fixture.note(run);
    };
    await restart((one) => [providerWith([Cron(HOURLY), OncePerTick(options)], () => work(one))], '15:10:00');
    await fixture.pass(120_000);
    expect([fixture.runsOf(JOB), fixture.reported]).toEqual([MISSED, []]);
  });

  it('loses no tick to a pause behind a long regular run', async () => {
    let jobs!: Instance['jobs'];
    const work = (one: Instance): Promise<void> => {
      ({ jobs } = one);
      fixture.note(jobs.current);
      return sleep(one, Number(jobs.current?.tick) === at('16:00:00') ? 60_000 : 2_000);
    };
    const guard = (): MethodDecorator => OncePerTick({ misfire: 'all', overlap: 'queue' });
    await restart((one) => [providerWith([Cron(HOURLY), guard()], () => work(one))], '15:59:55');
    await fixture.until('16:00:30');
    expect(fixture.runsOf(JOB).length).toBeLessThan(MISSED.length);
    await fixture.cluster.finish(jobs.pause(JOB));
    await fixture.until('16:01:30');
    await fixture.cluster.finish(jobs.resume(JOB));
    await fixture.pass(40_000);
    expect(fixture.runsOf(JOB).toSorted()).toEqual([...MISSED, '16:00:00']);
  });

  it.each([
    ['one tick', (tickMs: number) => tickMs === at('03:30:00'), 39],
    ['every other tick', (tickMs: number) => tickMs % 1_800_000 === 900_000, 20],
  ])('that lags behind its dependency skips what depends on a failure of %s', async (_name, fails, count) => {
    const options = { misfire: 'all', overlap: 'skip' } as const;
    const quarterly = (): MethodDecorator => Cron('*/15 * * * *');
    const first = ({ jobs }: Instance): void => {
      if (fails(Number(jobs.current?.tick))) throw new Error('bad input');
    };
    const second = (one: Instance): Promise<void> => (fixture.note(one.jobs.current), sleep(one, 3_000));
    await restart(
      (one) => [
        providerWith([quarterly(), OncePerTick(options)], () => first(one), 'First'),
        providerWith([quarterly(), OncePerTick({ ...options, after: 'First.run' })], () => second(one)),
      ],
      '13:01:00',
    );
    await fixture.pass(200_000);
    const ran = fixture.runsOf(JOB);
    expect([ran.length, ran.filter((tick) => fails(at(tick)))]).toEqual([count, []]);
  });
});
