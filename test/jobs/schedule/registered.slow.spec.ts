import { describe, expect, it, jest } from '@jest/globals';
import { Inject } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { JobService, type RegisterJobOptions } from 'nestjs-interlock';
import { MemoryJobLogStore } from '../../../lib/jobs/records/stores/memory/memory-job-log-store.js';
import { jobsOf, runHistory } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';
import { LeaderApps, type LeaderApp } from '../../support/apps/leader-app.js';

const fixture = new JobFixture();
const MINUTELY = { cron: '* * * * *', timeZone: 'UTC' };

class Tenants {
  constructor(@Inject(JobService) private readonly jobs: JobService) {}

  onModuleInit(): Promise<void> {
    return this.jobs.register('sync', MINUTELY, fixture.handler);
  }
}

describe('register', () => {
  it('allows admin actions before bootstrap has stored the job', async () => {
    class Setup {
      constructor(@Inject(JobService) private readonly jobs: JobService) {}

      async onModuleInit(): Promise<void> {
        for (const name of ['paused', 'replaced']) {
          await this.jobs.register(name, MINUTELY, fixture.handler);
          await this.jobs.pause(name);
          await this.jobs.trigger(name);
          expect(await this.jobs.runs(name)).toEqual([]);
        }
        await this.jobs.remove('replaced');
        await this.jobs.register('replaced', MINUTELY, fixture.handler);
      }
    }
    await fixture.apps.start(Setup);
    await fixture.until('03:00:30');
    expect([fixture.ran, fixture.logged]).toEqual([['paused 02:59:50', 'replaced 03:00:00'], []]);
  });

  it('does not accept admin actions that records: false would ignore', async () => {
    fixture.apps.records = false;
    const jobs = jobsOf(await fixture.apps.start(Tenants));
    await expect(jobs.pause('sync')).rejects.toMatchObject({ code: 'JOB_NOT_FOUND' });
  });

  it.each([true, false])('runs each tick on one instance (records: %s)', async (records) => {
    fixture.apps.records = records;
    await fixture.apps.start(Tenants);
    await fixture.apps.start(Tenants);
    await fixture.until('03:01:30');
    expect(fixture.ran).toEqual(['sync 03:00:00', 'sync 03:01:00']);
  });

  it('runs, retries and triggers a job that only one instance has', async () => {
    const one = await fixture.apps.start(Tenants);
    const other = await fixture.apps.start(Tenants);
    await jobsOf(one).register('solo', { ...MINUTELY, retry: { times: 1, backoff: '1s' } }, ({ cause }) => {
      if (cause === 'cron') throw new Error('partner is down');
    });
    await fixture.until('03:00:10');
    await jobsOf(other).trigger('solo');
    await fixture.apps.pass(4_000);
    expect(await runHistory(other, 'solo')).toEqual([
      '03:00:00 cron 1 failed',
      '03:00:00 retry 2 done',
      '03:00:10 manual 1 done',
    ]);
    expect(fixture.logged).toEqual([expect.stringContaining('The job solo failed: partner is down')]);
  });

  it('succeeds during an outage, and is recorded afterwards', async () => {
    const one = await fixture.apps.start();
    fixture.apps.cut(one, 'records');
    await jobsOf(one).register('sync', MINUTELY, fixture.handler);
    fixture.apps.heal(one);
    await fixture.until('03:00:05');
    expect(await runHistory(one, 'sync')).toEqual(['03:00:00 cron 1 done']);
  });

  it('rejects invalid arguments', async () => {
    const jobs = jobsOf(await fixture.apps.start(fixture.job('decorated', '0 5 * * *')));
    const cases: [string, unknown, RegExp][] = [
      ['', MINUTELY, /job name/],
      ['decorated', MINUTELY, /a decorated method has that name/],
      ['a', undefined, /cron of a is undefined/],
      ['a', { cron: 'daily' }, /is invalid/],
      ['a', { cron: '0 0 30 2 *' }, /is invalid/],
      ['a', { ...MINUTELY, timeZone: 'Mars/Base' }, /Invalid timezone/],
      ['a', { ...MINUTELY, retries: 1 }, /retries/],
      ['a', { ...MINUTELY, after: 'a' }, /would never start/],
    ];
    for (const [name, options, message] of cases)
      await expect(jobs.register(name, options as RegisterJobOptions, fixture.handler)).rejects.toThrow(
        message,
      );
    await expect(jobs.reschedule('decorated', { cron: 'daily' })).rejects.toThrow('is invalid');
    await expect(jobs.reschedule('a', MINUTELY)).rejects.toMatchObject({ code: 'JOB_NOT_FOUND' });
  });

  it('requires ScheduleModule, and obeys cronJobs: false', async () => {
    const apps = new LeaderApps();
    const without = jobsOf(await apps.start({}));
    await expect(without.register('a', MINUTELY, fixture.handler)).rejects.toThrow('import ScheduleModule');
    const idle = await apps.start({
      imports: [ScheduleModule.forRoot({ cronJobs: false })],
      providers: [Tenants],
    });
    expect(await jobsOf(idle).list()).toEqual([]);
    await apps.close();
  });
});

describe('reschedule', () => {
  it.each(['registered', 'decorated'])('to null ends the override of a %s job at once', async (kind) => {
    const { apps } = fixture;
    const provider = kind === 'registered' ? Tenants : fixture.job('sync', MINUTELY.cron);
    const workers = [await apps.start(provider), await apps.start(provider)];
    const admin = jobsOf(await apps.start());
    await admin.reschedule('sync', { cron: '59 * * * * *' });
    await fixture.until('02:59:58');
    await admin.reschedule('sync', null);
    await fixture.until('03:00:00');
    if (kind === 'decorated') await apps.tick('sync', ...workers);
    await fixture.until('03:00:40');
    expect([fixture.ran, fixture.logged]).toEqual([['sync 03:00:00'], []]);
  });

  it.each(['registered', 'decorated'])(
    'of a %s job reaches other instances and survives a restart',
    async (kind) => {
      const { apps } = fixture;
      const provider = kind === 'registered' ? Tenants : fixture.job('sync', MINUTELY.cron);
      const worker = await apps.start(provider);
      const admin = jobsOf(await apps.start());
      await fixture.until('02:59:59');
      await admin.reschedule('sync', { cron: '30 * * * * *' }, { by: 'on-call' });
      await fixture.until('03:00:40');
      await apps.stop(worker);
      await apps.start(provider);
      await fixture.until('03:01:50');
      expect([fixture.ran, fixture.logged]).toEqual([['sync 03:00:30', 'sync 03:01:30'], []]);
      expect(await admin.list()).toMatchObject([{ timeZone: 'UTC', rescheduledBy: 'on-call' }]);
      await admin.reschedule('sync', null);
      await apps.pass(4_000);
      expect(await admin.list()).toMatchObject([{ pattern: MINUTELY.cron }]);
    },
  );
});

describe('remove', () => {
  it.each([
    [0, ['so this instance no longer runs it', 'so only this instance runs it']],
    [5_000, ['so only this instance runs it']],
  ])('warns if only one instance registers the job again after %i ms', async (delayMs, warnings) => {
    const jobs = jobsOf(await fixture.apps.start(Tenants));
    await fixture.apps.start(Tenants);
    await jobs.remove('sync');
    await fixture.apps.pass(delayMs);
    await jobs.register('sync', MINUTELY, fixture.handler);
    await fixture.until('03:00:30');
    expect(fixture.logged).toEqual(warnings.map((text) => expect.stringContaining(text)));
  });

  it('keeps the call order with register and reschedule, even after a failed call', async () => {
    const jobs = jobsOf(await fixture.apps.start(Tenants));
    await Promise.all([
      expect(jobs.reschedule('sync', { cron: 'daily' })).rejects.toThrow('is invalid'),
      jobs.remove('sync'),
      jobs.register('sync', MINUTELY, fixture.handler),
      jobs.reschedule('sync', { cron: '10 * * * * *' }),
      jobs.register('brief', MINUTELY, fixture.handler),
      jobs.remove('brief'),
    ]);
    await fixture.until('03:00:30');
    expect([fixture.ran, fixture.logged]).toEqual([['sync 03:00:10'], []]);
    expect(await jobs.list()).toMatchObject([{ job: 'sync' }]);
  });

  it('stops the job at once on all instances, until it is registered again', async () => {
    const jobs = jobsOf(await fixture.apps.start(Tenants));
    await fixture.apps.pass(2_000);
    await fixture.apps.start(Tenants);
    await fixture.until('02:59:59');
    await jobs.remove('sync');
    await fixture.until('03:01:30');
    expect([fixture.ran, await jobs.list()]).toEqual([[], []]);
    await jobs.register('sync', MINUTELY, fixture.handler);
    await fixture.until('03:02:30');
    expect([fixture.ran, fixture.logged]).toEqual([['sync 03:02:00'], []]);
  });
});

describe('many jobs on five replicas', () => {
  /** Registers the jobs and runs two ticks. Counts the requests, and the bytes of the job records in both directions. */
  async function costOf(count: number): Promise<{ requests: number; bytes: number }> {
    const { apps } = fixture;
    const cost = { requests: 0, bytes: 0 };
    const { exchange } = MemoryJobLogStore.prototype;
    const spy = jest.spyOn(MemoryJobLogStore.prototype, 'exchange').mockImplementation(async function (
      this: unknown,
      ...request
    ) {
      const response = await exchange.apply(this, request);
      cost.requests++;
      cost.bytes += JSON.stringify([request, response]).length;
      return response;
    });
    const replicas: LeaderApp[] = [];
    while (replicas.length < 5) replicas.push(await apps.start());
    for (let tenant = 1_000; tenant < 1_000 + count; tenant++)
      for (const replica of replicas)
        await jobsOf(replica).register(
          `${count}:${tenant}`,
          { cron: `${tenant % 3},${5 + (tenant % 3)} * * * * *` },
          fixture.handler,
        );
    await apps.pass(60_000);
    const ran = fixture.ran.splice(0);
    expect([ran.length, new Set(ran).size, fixture.logged]).toEqual([2 * count, 2 * count, []]);
    for (const { backend } of replicas) cost.requests += backend.calls.length;
    spy.mockRestore();
    for (const { job } of await jobsOf(replicas[0]!).list()) await jobsOf(replicas[0]!).remove(job);
    await apps.stop(...replicas);
    return cost;
  }

  it('miss no tick, and 1,000 cost about ten times as much as 100', async () => {
    const hundred = await costOf(100);
    const thousand = await costOf(1_000);
    expect(thousand.requests / hundred.requests).toBeLessThan(11);
    expect(thousand.bytes / hundred.bytes).toBeLessThan(11);
  }, 120_000);
});
