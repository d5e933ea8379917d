import { describe, expect, it } from '@jest/globals';
import { JobHandler, LeaderOnly, type JobContext } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { Gate } from '../../support/gate.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { at, ClusterFixture, hang } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const handler = 'sync';
const fixture = new ClusterFixture();

function start(
  concurrency: number,
  work: (run: JobContext, instance: Instance) => unknown,
  ...guards: MethodDecorator[]
): Promise<Instance> {
  return fixture.start((instance) => [
    providerWith([JobHandler(handler, { concurrency }), ...guards], (run: JobContext) => {
      fixture.note(run);
      return work(run, instance);
    }),
  ]);
}

const hangIfStuck = ({ name }: JobContext): unknown => name.startsWith('stuck') && hang();
const healthOf = async ({ locks }: Instance): Promise<string> => (await locks.health()).status;

describe('the slots of a handler', () => {
  it.each([
    [2, 1, 1],
    [3, 1, 2],
    [10, 1, 6],
    [10, 4, 9],
  ])('of %i are not all taken by %i jobs that hang at every tick', async (concurrency, stuck, taken) => {
    const { jobs } = await start(concurrency, hangIfStuck);
    for (let nth = 0; nth < stuck; nth++) await jobs.schedule(`stuck:${nth}`, { handler, every: '1s' });
    await fixture.pass(15_000);
    await jobs.schedule('sound', { handler, every: '1s' });
    await fixture.pass(25_000);
    expect([fixture.runsOf('sound').length, fixture.ran.length - 25]).toEqual([25, taken]);
    expect(fixture.reported).toEqual(
      Array.from({ length: stuck }, (_, nth) => `stuck:${nth} skipped blocked`),
    );
  });

  it('leave the ticks of a job that has its share to other instances, and take them once a run ends', async () => {
    const gate = new Gate();
    const { jobs } = await start(2, () => gate.opened);
    await start(2, () => gate.opened);
    await jobs.schedule('a', { handler, cron: '0-3 0 3 * * *', timeZone: 'UTC' });
    await fixture.until('03:00:10');
    expect(fixture.runsOf('a')).toEqual(['03:00:00', '03:00:01']);
    gate.open();
    await fixture.pass(0);
    expect([fixture.runsOf('a').length, fixture.alerts]).toEqual([4, []]);
  });

  it.each([1, 2, 4])('of %i go to due jobs in turn, however far one is behind', async (concurrency) => {
    const { jobs } = await start(concurrency, (_run, instance) => sleep(instance, 4_500));
    for (const name of ['noisy:1', 'noisy:2']) await jobs.schedule(name, { handler, every: '1s' });
    await fixture.pass(60_100);
    await jobs.schedule('quiet', { handler, at: Date.now() });
    const before = fixture.ran.length;
    await fixture.pass(15_000);
    const position = fixture.ran.slice(before).findIndex((line) => line.startsWith('quiet'));
    expect([0, 1, 2]).toContain(position);
  });

  it('need not be free for a crash to be reported', async () => {
    const lost = await start(1, hang);
    await lost.jobs.schedule('a', { handler, at: Date.now() });
    await fixture.pass(1_000);
    const { jobs } = await start(1, hang);
    await jobs.schedule('b', { handler, at: Date.now() });
    await fixture.pass(1_000);
    lost.crash();
    await fixture.pass(45_000);
    expect([fixture.ran.length, fixture.reported]).toEqual([2, ['a died crashed']]);
  });
});

describe('a handler whose due jobs wait for minutes', () => {
  it('is reported once for all jobs and instances, and is degraded until they have run', async () => {
    const gate = new Gate();
    const instances = [await start(2, () => gate.opened), await start(2, () => gate.opened)] as const;
    const [{ jobs }] = instances;
    for (let nth = 0; nth < 20; nth++) await jobs.schedule(`job:${nth}`, { handler, at: at('03:00:00') });
    await fixture.until('03:01:59');
    expect([fixture.alerts, await healthOf(instances[0])]).toEqual([[], 'up']);
    await fixture.until('03:02:25');
    expect(fixture.alerts).toMatchObject([{ outcome: 'missed', reason: 'backlog', handler }]);
    expect(fixture.logged).toEqual([
      expect.stringMatching(/handler "sync" have been waiting .* concurrency of 2/),
    ]);
    expect(await Promise.all(instances.map(healthOf))).toEqual(['degraded', 'degraded']);
    await expect(jobs.rerun(fixture.alerts[0]?.id ?? '')).rejects.toMatchObject({
      code: 'JOB_RUN_NOT_FOUND',
    });
    await fixture.until('03:04:00');
    gate.open();
    await fixture.pass(5_000);
    expect([fixture.ran.length, fixture.alerts.length]).toEqual([20, 1]);
    expect(await Promise.all(instances.map(healthOf))).toEqual(['up', 'up']);
  });

  it('is reported if its decorators refuse it on every instance', async () => {
    const leader = await fixture.start(() => [
      providerWith([JobHandler('other'), LeaderOnly()], () => undefined),
    ]);
    await fixture.pass(1_000);
    await start(2, () => undefined, LeaderOnly());
    await leader.jobs.schedule('a', { handler, at: at('03:00:00') });
    await fixture.until('03:02:25');
    expect(fixture.alerts).toMatchObject([
      { reason: 'backlog', error: expect.stringContaining('decorators of Job.run') },
    ]);
  });

  it('is not reported for a long run alone, or for jobs that were due during downtime', async () => {
    const admin = await fixture.start();
    for (let nth = 0; nth < 20; nth++)
      await admin.jobs.schedule(`job:${nth}`, { handler, at: at('03:00:00') });
    await fixture.cluster.stop(admin);
    await fixture.until('04:00:00');
    await start(1, (_run, instance) => (fixture.ran.length < 20 ? sleep(instance, 2_000) : hang()));
    await fixture.until('04:04:00');
    expect([fixture.ran.length, fixture.alerts]).toEqual([20, []]);
  });
});

it.each([
  ['late', { misfire: 'skip' }, /^290 more job runs were reported as missed; /],
  ['failing', {}, /^290 more job runs failed/],
] as const)(
  'hundreds of %s jobs are each recorded and reported, but logged in summary',
  async (_what, options, summary) => {
    const admin = await fixture.start();
    const names = Array.from({ length: 300 }, (_, nth) => `job:${nth}`);
    await Promise.all(
      names.map((name) => admin.jobs.schedule(name, { handler, at: at('03:00:00'), ...options })),
    );
    await fixture.cluster.stop(admin);
    await fixture.until('04:00:00');
    const { jobs } = await start(50, () => Promise.reject(new Error('no database')));
    for (let second = 0; second < 12; second++) await fixture.pass(1_000);
    const failed = await jobs.schedules({ state: 'failed', limit: 1_000 });
    expect([fixture.alerts.length, failed.jobs.length, fixture.logged.length]).toEqual([300, 300, 11]);
    expect(fixture.logged.at(-1)).toMatch(summary);
  },
);
