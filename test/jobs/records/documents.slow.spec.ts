import { beforeEach, describe, expect, it } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import type { Provider } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { LeaderOnly, Sharded } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import type { LeaderApp } from '../../support/apps/leader-app.js';
import { jobsOf, runHistory } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';
import { providerWith } from '../support/provider-with.js';
import type { SimulatedDocuments } from '../support/simulated-documents.js';

const DAILY = '0 3 * * *';
const EVERY_SECOND = '* * * * * *';
const fixture = new JobFixture();
let documents: SimulatedDocuments;
beforeEach(() => {
  documents = fixture.apps.useDocuments();
});

const fail = (): never => {
  throw new Error(randomBytes(2_000).toString('hex'));
};
const namesWith = (part: string): string[] =>
  [...documents.stored.keys()].filter((name) => name.includes(part));

const sharded = () => Sharded({ group: 'parts', shards: 4 }) as MethodDecorator;
const dailyJob = (guard: MethodDecorator): Provider =>
  providerWith([Cron(DAILY, { name: 'daily', timeZone: 'UTC' }), guard], () => fixture.ran.push('daily'));

async function fireEachSecond(job: string, replica: LeaderApp, seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    await fixture.apps.pass(1_000);
    await fixture.apps.fire(job, replica);
  }
}

describe('job records in documents', () => {
  it('write nothing without jobs, and only a timestamp per heartbeat while idle', async () => {
    await fixture.apps.start();
    await fixture.apps.pass(10_000);
    expect(documents.writes).toEqual([]);
    for (let count = 0; count < 3; count++) await fixture.apps.start(fixture.job('a', '0 9 * * *'));
    documents.writes.length = 0;
    await fixture.apps.pass(61_000);
    expect(documents.writes).toEqual(
      Array.from({ length: 3 * 18 }, () => ({ name: expect.stringMatching(/\.beat$/), bytes: 13 })),
    );
  });

  it('take two writes of under 1 kB per run', async () => {
    const replica = await fixture.apps.start(fixture.job('a', EVERY_SECOND));
    documents.writes.length = 0;
    await fireEachSecond('a', replica, 40);
    const sizes = documents.writes.filter(({ name }) => name.startsWith('jobs')).map(({ bytes }) => bytes);
    expect(sizes).toHaveLength(80);
    expect(Math.max(...sizes)).toBeLessThan(1_000);
  });

  it('discard old data with a warning instead of exceeding the size limit', async () => {
    documents.maxBytes = 5_000;
    const replica = await fixture.apps.start(fixture.job('a', EVERY_SECOND, { work: fail }));
    await fireEachSecond('a', replica, 20);
    const [last] = await jobsOf(replica).runs('a');
    expect(await jobsOf(replica).run(last?.id ?? '')).toMatchObject({
      id: 'a@2026-06-01T03:00:10Z',
      outcome: 'failed',
      stack: expect.stringContaining('Error'),
    });
    expect(fixture.logged).toContainEqual(
      expect.stringContaining("records of a exceeded the server's limit"),
    );
  });

  it('keep pauses and overrides, and delete dead instances, old output and removed jobs', async () => {
    const { apps } = fixture;
    const first = await apps.start(fixture.job('paused', DAILY, { work: fail }));
    const jobs = jobsOf(first);
    await jobs.register('removed', { cron: DAILY }, fail);
    await jobs.trigger('paused');
    await jobs.reschedule('paused', { cron: '0 9 * * *' });
    await jobs.pause('paused');
    await jobs.remove('removed');
    await apps.pass(8_000);
    apps.cut(first);
    await apps.stop(first);
    const outdated = ['removed', 'output', '.beat'].flatMap(namesWith);
    expect(outdated).toHaveLength(4);
    await apps.leapTo('2026-10-01T00:00:00Z');
    const second = await apps.start(fixture.job('paused', DAILY), fixture.job('new', DAILY, { work: fail }));
    await jobsOf(second).trigger('new');
    await apps.pass(4_000);
    expect(outdated.filter((name) => documents.stored.has(name))).toEqual([]);
    expect((await jobsOf(second).list())[1]).toMatchObject({ paused: true, pattern: '0 9 * * *' });
    await apps.stop(second);
    expect(namesWith('replicas-1')).toEqual([expect.stringMatching(/:members$/)]);
  });

  it('are rebuilt after the server loses its data', async () => {
    const replica = await fixture.apps.start(fixture.job('a', EVERY_SECOND));
    await fireEachSecond('a', replica, 3);
    documents.stored.clear();
    await fireEachSecond('a', replica, 8);
    expect(await jobsOf(await fixture.apps.start()).list()).toMatchObject([
      { job: 'a', replicas: [expect.any(String)], last: { outcome: 'done' } },
    ]);
  });

  it('do not stop ticks or alerts while writes are refused, and are written afterwards', async () => {
    documents.fault = () => 'refuse';
    const work = (): unknown => fixture.ran.length === 2 && fail();
    const replica = await fixture.apps.start(fixture.job('a', EVERY_SECOND, { work }));
    await fireEachSecond('a', replica, 9);
    expect(fixture.ran).toHaveLength(9);
    expect(fixture.logged.filter((line) => line.includes('permission denied'))).toHaveLength(1);
    documents.fault = () => undefined;
    await fireEachSecond('a', replica, 9);
    expect(await runHistory(replica, 'a')).toHaveLength(18);
    expect(fixture.alerts).toMatchObject([
      { outcome: 'failed', startedAt: new Date('2026-06-01T02:59:52Z') },
    ]);
  });

  it('time a run correctly that starts before the first response', async () => {
    documents.fault = () => 'refuse';
    const work = (): Promise<void> => sleep(replica.clock, 20_000);
    const replica: LeaderApp = await fixture.apps.start(fixture.job('a', DAILY, { atMost: '1m', work }));
    await fixture.until('03:00:00');
    await fixture.apps.fire('a', replica);
    documents.fault = () => undefined;
    await fixture.until('03:00:30');
    expect(await jobsOf(replica).runs('a')).toMatchObject([
      { outcome: 'done', startedAt: new Date('2026-06-01T03:00:00Z') },
    ]);
  });

  it('leave a failed claim to the scheduler to log while writes are refused', async () => {
    documents.fault = () => 'refuse';
    const replica = await fixture.apps.start(fixture.job('a', DAILY));
    await fixture.until('03:00:00');
    replica.backend.plan = () => 'before';
    await fixture.apps.fire('a', replica);
    await fixture.until('03:05:05');
    expect(fixture.logged).toContainEqual(expect.stringMatching(/^LockUnavailableError.*tick:a/));
  });

  it.each(['missed', 'died'])(
    'raise one alert for a %s run whose record was not acknowledged',
    async (outcome) => {
      const { apps } = fixture;
      const survivor = await apps.start(fixture.job('a', DAILY), fixture.job('b', DAILY, { after: 'a' }));
      const crashing = await apps.start(
        fixture.job('a', DAILY, { work: () => sleep(survivor.clock, 55_000) }),
      );
      await fixture.until('03:00:00');
      if (outcome === 'died') await apps.fire('a', crashing);
      await apps.fire('b', survivor);
      apps.cut(crashing);
      documents.fault = (name) => (name.startsWith('jobs') ? 'lose-response' : undefined);
      await fixture.until('03:01:00');
      expect(fixture.alerts).toMatchObject([
        { job: 'a', outcome },
        { job: 'b', outcome: 'skipped' },
      ]);
    },
  );

  it('start a requested run whose assignment was written but not acknowledged', async () => {
    const replica = await fixture.apps.start(fixture.job('a', '0 9 * * *'));
    let writes = 0;
    documents.fault = (name) => (name.endsWith(':a') && ++writes === 2 ? 'lose-response' : undefined);
    await jobsOf(replica).trigger('a');
    await fixture.apps.pass(15_000);
    expect(await runHistory(replica, 'a')).toEqual(['02:59:50 manual 1 done']);
    expect(fixture.ran).toHaveLength(1);
  });
});

describe('beside an instance that an outage has removed from the list', () => {
  /** Starts an instance that keeps its locks but sends no more heartbeats, and two healthy ones. */
  async function startBesideSilent(guard: () => MethodDecorator, ...others: Provider[]) {
    const { apps } = fixture;
    await apps.leapTo('2026-06-02T02:58:00Z');
    const silent = await apps.start(dailyJob(guard()));
    const current = await apps.start(dailyJob(guard()), ...others);
    await apps.pass(10_000);
    apps.cut(silent, 'records');
    await apps.passUntil('2026-06-02T02:59:30Z');
    // The announcement of a new instance prunes the list.
    const newest = await apps.start(dailyJob(guard()));
    await apps.passUntil('2026-06-02T03:00:00Z');
    return { current, newest };
  }

  it('an instance runs its own shards of an overdue tick', async () => {
    const { current, newest } = await startBesideSilent(sharded);
    await fixture.apps.tick('daily', newest);
    await fixture.apps.pass(120_000);
    expect(await runHistory(current, 'Job.run')).toEqual([
      '03:00:00 cron 1 done',
      '03:00:00 cron 1 done',
      '03:00:00 cron 1 missed',
    ]);
    expect(fixture.ran).toEqual(['daily', 'daily']);
  });

  it('the tick that it has missed as the leader is reported', async () => {
    const { current } = await startBesideSilent(() => LeaderOnly());
    await fixture.apps.pass(400_000);
    expect(await runHistory(current, 'Job.run')).toEqual([expect.stringMatching(/^03:00:00 .* missed$/)]);
  });

  it('a job is skipped if that instance leads and has missed its dependency', async () => {
    const { current } = await startBesideSilent(
      () => LeaderOnly(),
      fixture.job('b', DAILY, { after: 'Job.run' }),
    );
    await fixture.apps.tick('b', current);
    await fixture.apps.pass(400_000);
    expect(fixture.ran).toEqual([]);
    expect(fixture.alerts).toMatchObject([{ job: 'b', outcome: 'skipped' }]);
  });
});

describe('beside an instance without records', () => {
  async function startRecordless(...providers: Provider[]): Promise<LeaderApp> {
    fixture.apps.records = false;
    const replica = await fixture.apps.startAs('recordless', ...providers);
    fixture.apps.records = true;
    return replica;
  }

  const lasting = (replica: () => LeaderApp, ms: number) => () => sleep(replica().clock, ms);

  it('only the tick that no instance ran is reported', async () => {
    const recordless = await startRecordless(fixture.job('a', EVERY_SECOND));
    await fixture.apps.start(fixture.job('a', EVERY_SECOND));
    await fireEachSecond('a', recordless, 40);
    await fixture.apps.pass(1_000);
    await fireEachSecond('a', recordless, 45);
    expect(fixture.alerts).toMatchObject([
      { id: 'a@2026-06-01T03:00:31Z', error: expect.stringContaining('No instance ran it.') },
    ]);
  });

  it.each<[string, () => MethodDecorator]>([
    ['leader', () => LeaderOnly()],
    ['shard owner', sharded],
  ])('the tick of such a %s is neither reported nor run by another instance', async (_, guard) => {
    const recordless = await startRecordless(dailyJob(guard()));
    const current = await fixture.apps.start(dailyJob(guard()));
    await fixture.until('03:00:08');
    await fixture.apps.stop(recordless);
    await fixture.until('03:02:00');
    expect([await runHistory(current, 'Job.run'), fixture.ran]).toEqual([[], []]);
  });

  it('a job runs after the tick of such a leader', async () => {
    const recordless = await startRecordless(dailyJob(LeaderOnly()));
    const current = await fixture.apps.start(
      dailyJob(LeaderOnly()),
      fixture.job('b', DAILY, { after: 'Job.run' }),
    );
    await fixture.until('03:00:00');
    await fixture.apps.tick('daily', recordless, current);
    await fixture.apps.tick('b', current);
    await fixture.apps.pass(400_000);
    expect([fixture.ran, fixture.alerts]).toEqual([['daily', 'b 03:00:00'], []]);
  });

  it('a tick is not run again if an instance of the same name had records before', async () => {
    const { apps } = fixture;
    await apps.leapTo('2026-06-02T02:59:00Z');
    const earlier = await apps.startAs('recordless', dailyJob(sharded()));
    const current = await apps.start(dailyJob(sharded()));
    await apps.pass(10_000);
    await apps.stop(earlier);
    const recordless = await startRecordless(dailyJob(sharded()));
    await apps.passUntil('2026-06-02T03:00:00Z');
    await apps.tick('daily', recordless, current);
    await apps.pass(5_000);
    await apps.stop(recordless);
    await apps.pass(60_000);
    expect(fixture.ran).toEqual(['daily', 'daily']);
  });

  it('the old ticks that such a leader may have run are not caught up', async () => {
    const { apps } = fixture;
    const leading = () =>
      providerWith([Cron(DAILY, { name: 'led', timeZone: 'UTC' }), LeaderOnly()], () => undefined);
    const providers = () => [leading(), fixture.job('daily', DAILY, { misfire: 'all' })];
    await apps.stop(await apps.start(...providers()));
    await apps.leapTo('2026-06-03T12:00:00Z');
    await startRecordless(leading());
    await apps.start(...providers());
    await apps.pass(60_000);
    expect(fixture.ran).toEqual([]);
  });

  it('a run that outlasts keep is not caught up, and a dependent job waits for it', async () => {
    const recordless: LeaderApp = await startRecordless(
      fixture.job('a', DAILY, { keep: '1m', work: lasting(() => recordless, 90_000) }),
    );
    const current = await fixture.apps.start(
      fixture.job('a', DAILY, { keep: '1m', misfire: 'all' }),
      fixture.job('b', DAILY, { after: 'a' }),
    );
    await fixture.until('03:00:00');
    await fixture.apps.fire('a', recordless, current);
    await fixture.apps.fire('b', current);
    await fixture.until('03:01:25');
    expect(fixture.ran).toHaveLength(1);
    await fixture.until('03:02:00');
    expect([fixture.ran.slice(1), fixture.alerts]).toEqual([['b 03:00:00'], []]);
  });

  it('a crashed run that it has taken over raises no alert', async () => {
    const options = { onCrash: 'retry', keep: '1m' } as const;
    const recordless = await startRecordless(fixture.job('a', DAILY, options));
    const crashing = await fixture.apps.start(
      fixture.job('a', DAILY, { ...options, work: lasting(() => recordless, 70_000) }),
    );
    const survivor = await fixture.apps.start(fixture.job('a', DAILY, options));
    await fixture.until('03:00:00');
    await fixture.apps.fire('a', crashing, recordless);
    fixture.apps.cut(crashing);
    await fixture.until('03:01:00');
    expect(await runHistory(survivor, 'a')).toEqual(['03:00:00 cron 1 died']);
    expect([fixture.ran.length, fixture.alerts]).toEqual([2, []]);
  });

  it.each([
    { period: 'a rollback', caughtUp: 0 },
    { period: 'downtime', caughtUp: 3 },
  ])('$caughtUp ticks are caught up after days of $period', async ({ period, caughtUp }) => {
    const { apps } = fixture;
    const hourly = fixture.job('hourly', '0 * * * *');
    const providers = [fixture.job('daily', DAILY, { misfire: 'all' }), hourly];
    await apps.stop(await apps.start(...providers));
    await apps.leapTo('2026-06-03T12:00:00Z');
    const recordless = await startRecordless(hourly);
    if (period === 'a rollback') await apps.fire('hourly', recordless);
    await apps.stop(recordless);
    await apps.pass(60_000);
    await apps.startAs('recordless', ...providers);
    await apps.pass(30_000);
    expect(fixture.ran.filter((run) => run.startsWith('daily'))).toHaveLength(caughtUp);
    expect(fixture.alerts).toHaveLength(caughtUp > 0 ? 1 : 0);
    expect(fixture.logged.filter((line) => line.includes('has unrecorded ticks'))).toHaveLength(
      caughtUp > 0 ? 0 : 2,
    );
  });
});
