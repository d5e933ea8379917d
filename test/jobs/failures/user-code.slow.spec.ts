/** The rows for jobs in the table "When your code fails" of docs/guides/guarantees.md. */
import { describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Cron, Interval } from '@nestjs/schedule';
import {
  JobHandler,
  LeaderOnly,
  Locked,
  OncePerTick,
  OnJobFailed,
  Sharded,
  type JobContext,
  type JobRun,
} from 'nestjs-interlock';
import { once } from 'node:events';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { Gate } from '../../support/gate.js';
import { IS_SAMPLED, variants } from '../../support/variants.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { at, ClusterFixture, hang } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const JOB = 'Job.run';
const EVERY_10_S = '*/10 * * * * *';
const fixture = new ClusterFixture();

type Work = (run: JobRun, instance: Instance) => unknown;
interface Options {
  readonly atMost?: string;
  readonly overlap?: 'allow' | 'skip' | 'queue';
  readonly retry?: { readonly times: number; readonly backoff: string };
}
type Starter = (work: Work, options?: Options, cron?: string) => Promise<Instance>;

/** Starts an instance that also has a sound job, `other`. */
async function startWith(decorators: MethodDecorator[], work: Work): Promise<Instance> {
  const instance = await fixture.start((one) => [
    providerWith(decorators, () => {
      const run = one.jobs.current as JobRun;
      if (one.state !== 'live') return undefined;
      fixture.note(run);
      return work(run, one);
    }),
  ]);
  await instance.jobs.register('other', { cron: '5-55/10 * * * * *' }, (run) => fixture.note(run));
  return instance;
}

const stored =
  (...guards: MethodDecorator[]): Starter =>
  async (work, options, cron = EVERY_10_S) => {
    const instance = await startWith([JobHandler('work'), ...guards], work);
    await instance.jobs.schedule(JOB, { handler: 'work', cron, ...options });
    return instance;
  };

type Kind = '@OncePerTick' | '@Locked' | '@LeaderOnly' | '@Sharded' | 'register' | '@JobHandler';
const KINDS: Record<Kind, Starter> = {
  '@OncePerTick': (work, options, cron = EVERY_10_S) => startWith([Cron(cron), OncePerTick(options)], work),
  '@Locked': (work, options, cron = EVERY_10_S) =>
    startWith([Cron(cron), Locked('key', options?.atMost ? { atMost: options.atMost } : {})], work),
  '@LeaderOnly': (work, _options, cron = EVERY_10_S) => startWith([Cron(cron), LeaderOnly()], work),
  '@Sharded': (work, _options, cron = EVERY_10_S) =>
    startWith([Cron(cron), Sharded({ group: 'g', shards: 1 }) as MethodDecorator], work),
  register: async (work, options, cron = EVERY_10_S) => {
    const instance = await startWith([], work);
    await instance.jobs.register(
      JOB,
      { cron, ...options },
      (run) => instance.state === 'live' && (fixture.note(run), work(run, instance)),
    );
    return instance;
  },
  '@JobHandler': stored(),
};
const ALL = Object.keys(KINDS) as Kind[];
const WITH_OPTIONS: Kind[] = ['@OncePerTick', 'register', '@JobHandler'];
/** `register` shares its code with `@OncePerTick`. */
const SOME_WITH_OPTIONS = IS_SAMPLED ? WITH_OPTIONS.filter((kind) => kind !== 'register') : WITH_OPTIONS;

const atFirstTick =
  (work: Work): Work =>
  (run, instance) =>
    run.tick.getTime() === at('03:00:00') ? work(run, instance) : undefined;
const ownAlerts = (): string[] => fixture.reported.filter((line) => line.startsWith(JOB));

describe.each(ALL)('a job under %s', (kind) => {
  it('that throws is reported at once, and runs at its next tick', async () => {
    await KINDS[kind](atFirstTick(() => Promise.reject(new Error('no mail server'))));
    await fixture.until('03:00:16');
    expect(fixture.alerts).toMatchObject([
      { job: JOB, outcome: 'failed', reason: 'error', error: 'no mail server', at: '03:00:00' },
    ]);
    expect([fixture.runsOf(JOB), fixture.runsOf('other').length]).toEqual([['03:00:00', '03:00:10'], 3]);
  });

  it('that hangs without any option is told of once, while other jobs run', async () => {
    await KINDS[kind](hang, {}, '0 3 * * *');
    await fixture.until('03:09:59');
    expect(fixture.logged).toEqual([]);
    await fixture.until('03:10:56');
    expect(fixture.logged).toEqual([expect.stringMatching(/(Job\.run|"key").* for (600 s|600000 ms)/)]);
    expect(fixture.runsOf('other')).toHaveLength(67);
  });

  it('that kills its process is reported in time, and runs on another instance', async () => {
    await KINDS[kind](atFirstTick((_run, instance) => (instance.crash(), hang())));
    await fixture.until('03:00:01');
    await KINDS[kind](() => undefined);
    await fixture.until(kind === '@JobHandler' ? '03:00:45' : '03:00:25');
    expect(ownAlerts()).toContain(`${JOB} died crashed`);
    await fixture.until('03:01:31');
    expect(fixture.runsOf(JOB).at(-1)).toBe('03:01:30');
    expect(fixture.alerts.filter(({ outcome }) => outcome === 'died')).toHaveLength(1);
  });
});

it.each(SOME_WITH_OPTIONS)(
  'a frequent job under %s that kills every process is reported, and others run',
  async (kind) => {
    const kill: Work = (_run, instance) => (instance.crash(), hang());
    // a supervisor restarts the only instance after a second
    while (Date.now() < at('03:01:00')) {
      const instance = await KINDS[kind](kill, {}, '* * * * * *');
      while (instance.state !== 'crashed') await fixture.pass(1_000);
    }
    expect(ownAlerts()).toContain(`${JOB} died crashed`);
    expect(fixture.runsOf('other').length).toBeGreaterThan(2);
  },
);

describe('a run past its atMost', () => {
  const limited: [string, Starter][] = [
    ...[...WITH_OPTIONS, '@Locked' as const].map((kind): [string, Starter] => [kind, KINDS[kind]]),
    [
      '@OncePerTick and @Locked',
      (work) =>
        startWith(
          [Cron(EVERY_10_S), OncePerTick({ overlap: 'skip' }), Locked('key', { atMost: '2s' })],
          work,
        ),
    ],
    ['@JobHandler and @Locked', (work) => stored(Locked('key', { atMost: '2s' }))(work, { overlap: 'skip' })],
  ];

  it.each(limited)(
    'under %s is reported then, only once, and still excludes later ticks',
    async (_kind, start) => {
      const gate = new Gate();
      const options = { atMost: '2s', overlap: 'skip' } as const;
      const work = atFirstTick(() => gate.opened);
      const { jobs } = await start(work, options);
      await start(work, options);
      await fixture.until('03:01:05');
      const overrun = { outcome: 'timed-out', reason: 'at-most', tick: new Date(at('03:00:00')) };
      expect(fixture.alerts).toMatchObject([{ ...overrun, at: '03:00:02', endedAt: undefined }]);
      expect((await jobs.runs(JOB)).at(-1)).toMatchObject({ ...overrun, endedAt: undefined });
      gate.open();
      await fixture.until('03:01:11');
      expect([fixture.runsOf(JOB), fixture.alerts.length]).toEqual([['03:00:00', '03:01:10'], 1]);
      expect((await jobs.runs(JOB)).at(-1)).toMatchObject({ ...overrun, endedAt: new Date(at('03:01:05')) });
    },
  );

  describe.each(SOME_WITH_OPTIONS)('under %s', (kind) => {
    const options = { atMost: '2s', retry: { times: 1, backoff: '1s' } };
    const attempts = (): string[] => fixture.alerts.map(({ attempt, outcome }) => `${attempt} ${outcome}`);

    it('that stops at its signal is retried, and reported after its last attempt', async () => {
      await KINDS[kind](({ signal }) => once(signal, 'abort'), options, '0 3 * * *');
      await fixture.until('03:00:20');
      expect([fixture.runsOf(JOB).length, attempts()]).toEqual([2, ['2 timed-out']]);
    });

    it('that hangs is reported although a retry is left, which waits for its end', async () => {
      const gate = new Gate();
      await KINDS[kind](() => gate.opened, options, '0 3 * * *');
      await fixture.until('03:00:20');
      expect([fixture.runsOf(JOB).length, attempts(), fixture.alerts[0]?.at]).toEqual([
        1,
        ['1 timed-out'],
        '03:00:03',
      ]);
      gate.open();
      await fixture.pass(5_000);
      expect([fixture.runsOf(JOB).length, attempts()]).toEqual([2, ['1 timed-out']]);
    });

    it.each(['crash', 'shutdown'])('is not reported again after a %s', async (end) => {
      const one = await KINDS[kind](hang, { atMost: '2s' }, '0 3 * * *');
      await fixture.until('03:00:05');
      await KINDS[kind](hang, { atMost: '2s' }, '0 3 * * *');
      if (end === 'crash') one.crash();
      else await fixture.cluster.stop(one);
      await fixture.pass(30_000);
      expect(ownAlerts()).toEqual([`${JOB} timed-out at-most`]);
    });
  });
});

describe('a run that outlasts its period but not its atMost', () => {
  const atMost = '20m';
  const under =
    (...guards: (() => MethodDecorator)[]): Starter =>
    (work, _options, cron = EVERY_10_S) =>
      startWith([Cron(cron), ...guards.map((guard) => guard())], work);
  const locked = (): MethodDecorator => Locked('key', { atMost, ttl: '5m' });

  it.each<[string, Starter, Options]>([
    ...SOME_WITH_OPTIONS.flatMap((kind) =>
      (['skip', 'queue'] as const).map((overlap): [string, Starter, Options] => [
        `${kind} with overlap: '${overlap}'`,
        KINDS[kind],
        { atMost, overlap },
      ]),
    ),
    ['@Locked', KINDS['@Locked'], { atMost }],
    ['@OncePerTick and @Locked', under(OncePerTick, locked), {}],
    ['@JobHandler and @Locked', stored(Locked('key', { atMost, wait: 0, onBusy: 'skip' })), {}],
  ])('raises no alert and no warning under %s', async (_kind, start, options) => {
    const work = atFirstTick((_run, instance) => sleep(instance, 51_000));
    await start(work, options, '*/2 * * * * *');
    await start(work, options, '*/2 * * * * *');
    await fixture.until('03:01:31');
    expect([fixture.reported, fixture.logged, fixture.runsOf(JOB).at(-1)]).toEqual([[], [], '03:01:30']);
  });

  it.each(
    variants<[string, Starter]>([
      ['@LeaderOnly and @OncePerTick', under(LeaderOnly, () => OncePerTick({ atMost, overlap: 'skip' }))],
      ['@Sharded and @Locked', under(() => Sharded({ group: 'g', shards: 1 }) as MethodDecorator, locked)],
      ['@JobHandler and @LeaderOnly', stored(LeaderOnly())],
    ]),
  )('is not said to hang after ten minutes under %s', async (_kind, start) => {
    await start((_run, instance) => sleep(instance, 610_000), { atMost }, '0 3 * * *');
    await fixture.until('03:10:11');
    expect([fixture.reported, fixture.logged, fixture.runsOf(JOB)]).toEqual([[], [], ['03:00:00']]);
  });
});

describe('ticks that are held up by one run', () => {
  const withOverlap = SOME_WITH_OPTIONS.flatMap((kind) =>
    (['skip', 'queue'] as const).map((overlap): [string, (work: Work) => Promise<Instance>] => [
      `${kind} with overlap: '${overlap}'`,
      (work) => KINDS[kind](work, { overlap }),
    ]),
  );

  it.each<[string, (work: Work) => Promise<Instance>]>([
    ...withOverlap,
    ['@Locked', KINDS['@Locked']],
    ['@Sharded', KINDS['@Sharded']],
    [
      'waitForCompletion',
      (work) => startWith([Cron(EVERY_10_S, { waitForCompletion: true }), LeaderOnly()], work),
    ],
    ['@JobHandler and @Locked', stored(Locked('key', { wait: 0, onBusy: 'skip' }))],
  ])('raise one alert under %s', async (_kind, start) => {
    // It ends after the test, because the scheduler delays a shutdown for a `waitForCompletion` run.
    const work = atFirstTick((_, instance) => sleep(instance, 120_000));
    await start(work);
    await start(work);
    await fixture.until('03:00:29');
    expect(fixture.alerts).toEqual([]);
    await fixture.until('03:00:46');
    expect(ownAlerts()).toEqual([`${JOB} skipped blocked`]);
    await fixture.until('03:01:35');
    expect([ownAlerts().length, fixture.runsOf(JOB)]).toEqual([1, ['03:00:00']]);
    expect(fixture.logged).toContainEqual(
      expect.stringMatching(/^The job Job\.run is blocked: .* Job\.run@/),
    );
  });

  it('raise one alert for an interval that is too short to be recorded', async () => {
    await startWith([Interval(1_000), Locked('key')], hang);
    await fixture.until('03:01:30');
    expect(ownAlerts()).toEqual([`${JOB} skipped blocked`]);
  });

  it.each(SOME_WITH_OPTIONS)('raise none under %s for two ticks, or during a pause', async (kind) => {
    const work: Work = ({ tick }, instance) =>
      tick.getTime() < at('03:01:00') ? sleep(instance, 55_000) : hang();
    const { jobs } = await KINDS[kind](work, { overlap: 'skip' }, '*/20 * * * * *');
    await fixture.until('03:01:01');
    await jobs.pause(JOB);
    await fixture.until('03:02:30');
    expect([fixture.runsOf(JOB), fixture.alerts]).toEqual([['03:00:00', '03:01:00'], []]);
  });

  it.each<[string, (work: Work) => Promise<Instance>]>([
    ['@Locked', KINDS['@Locked']],
    [
      '@OncePerTick',
      (work) =>
        startWith([Cron(EVERY_10_S), OncePerTick(), Locked('key', { wait: 0, onBusy: 'skip' })], work),
    ],
    ['@JobHandler', stored(Locked('key', { wait: 0, onBusy: 'skip' }))],
  ])('raise one alert under %s if other code holds the lock', async (_kind, start) => {
    const { locks } = await start(() => undefined);
    await start(() => undefined);
    await using _held = await locks.acquire('key');
    await fixture.until('03:04:30');
    expect([fixture.runsOf(JOB), ownAlerts()]).toEqual([[], [`${JOB} skipped blocked`]]);
  });
});

describe('an @OnJobFailed listener', () => {
  /** The listener precedes that of the fixture. */
  async function startListener(listen: (instance: Instance) => unknown, jobCount = 2): Promise<void> {
    const { jobs } = await fixture.start((instance) => {
      class Handlers {
        @JobHandler('work')
        run(run: JobContext): void {
          fixture.note(run);
          throw new Error('no mail server');
        }
      }
      return [Handlers, providerWith([OnJobFailed()], () => listen(instance))];
    });
    for (let nth = 0; nth < jobCount; nth++)
      await jobs.schedule(`job:${nth}`, { handler: 'work', at: at('03:00:00') + nth * 10 });
  }

  it('that throws is logged, in summary for a burst, and stops neither jobs nor other listeners', async () => {
    await startListener(() => Promise.reject(new Error('no pager')), 30);
    await fixture.until('03:00:11');
    const lines = fixture.logged.filter((line) => line.startsWith('Job.run threw'));
    expect([fixture.alerts.length, lines.length]).toEqual([30, 11]);
    expect([lines[0], lines[10]]).toEqual([
      'Job.run threw while handling a failed job: no pager',
      'Job.run threw while handling 20 more failed jobs.',
    ]);
  });

  it('that throws becomes a process warning if the logger throws too', async () => {
    const emitted = jest.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    await startListener(() => Promise.reject(new Error('no pager')));
    jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => {
      throw new Error('disk full');
    });
    await fixture.until('03:00:01');
    expect(fixture.alerts).toHaveLength(2);
    expect(emitted).toHaveBeenCalledWith(expect.stringMatching(/disk full.*Job.run threw.*no pager/));
  });

  it('that hangs is logged after a minute, and stops neither jobs nor other listeners', async () => {
    await startListener(hang);
    await fixture.until('03:01:01');
    expect(fixture.alerts).toHaveLength(2);
    expect(fixture.logged.filter((line) => line.startsWith('Job.run'))).toEqual([
      expect.stringContaining('may hang'),
    ]);
  });

  it('that kills its process leaves the log line and the record, and is not called again', async () => {
    await startListener((instance) => instance.crash(), 1);
    await fixture.until('03:00:01');
    let calls = 0;
    await startListener(() => calls++, 0);
    const { jobs } = await fixture.start();
    await fixture.until('03:00:40');
    expect(fixture.logged).toContainEqual(
      expect.stringContaining('job:0@2026-06-01T03:00:00Z failed: no mail server'),
    );
    expect([calls, await jobs.runs('job:0')]).toMatchObject([0, [{ outcome: 'failed' }]]);
  });
});

describe('code that is called around a run', () => {
  it('leaves the run done if the toJSON of its result throws', async () => {
    const toJSON = (): never => {
      throw new Error('not serializable');
    };
    const { jobs } = await KINDS['@JobHandler'](() => ({ toJSON }));
    await fixture.until('03:00:01');
    expect([await jobs.runs(JOB), fixture.alerts]).toMatchObject([[{ outcome: 'done' }], []]);
  });

  it.each<[string, (guard: MethodDecorator) => Promise<Instance>, string]>([
    [
      'a scheduled method',
      (guard) => startWith([Cron(EVERY_10_S), guard], () => undefined),
      'missed not-started',
    ],
    ['a handler', (guard) => stored(guard)(() => undefined), 'failed error'],
  ])('has the tick reported if the key function on %s throws', async (_site, start, expected) => {
    await start(
      Locked((): string => {
        throw new Error('no tenant');
      }),
    );
    await fixture.until('03:00:40');
    expect([fixture.runsOf(JOB), ownAlerts()[0]]).toEqual([[], `${JOB} ${expected}`]);
  });
});
