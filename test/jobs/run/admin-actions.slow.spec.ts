import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { currentLease, JobService, LeaderOnly, Locked, OncePerTick } from 'nestjs-interlock';
import { Gate } from '../../support/gate.js';
import { failureOf, turns } from '../../support/apps/guarded-app.js';
import { JobApps, jobsOf, runHistory } from '../support/job-apps.js';

let apps: JobApps;
let ran: string[];
let gate: Gate;
let quick = 0;
let abortReason: unknown;

beforeEach(() => {
  apps = new JobApps('2026-06-01T02:59:50Z');
  ran = [];
  abortReason = undefined;
  gate = new Gate();
});
afterEach(() => apps[Symbol.asyncDispose]());

class Reports {
  constructor(private readonly jobs: JobService) {}

  @Cron('0 * * * *', { name: 'nightly' })
  @OncePerTick()
  async nightly(): Promise<void> {
    ran.push(`${this.jobs.current?.cause} ${currentLease()?.key}`);
  }

  @Cron('* * * * *', { name: 'slow' })
  @OncePerTick()
  async slow(): Promise<void> {
    ran.push('slow');
    await gate.opened;
  }

  @Cron('* * * * *', { name: 'polite' })
  @OncePerTick()
  @Locked('polite', { wait: 0, onBusy: 'skip' })
  async polite(): Promise<void> {
    ran.push('polite');
    const signal = currentLease()?.signal;
    await new Promise<void>((resolve) => {
      signal?.addEventListener('abort', () => resolve());
    });
    abortReason = signal?.reason;
    signal?.throwIfAborted();
  }

  @Cron('0 * * * *', { name: 'led' })
  @LeaderOnly('reports')
  async led(): Promise<void> {
    ran.push('led');
  }

  @Interval(1_000)
  @Locked('quick')
  async quick(): Promise<void> {
    // its timer is a real one
    quick++;
  }
}
Reflect.defineMetadata('design:paramtypes', [JobService], Reports);

/** A class with the same name, but without the jobs. */
const Older = (() => {
  class Reports {
    @Cron('* * * * *', { name: 'slow' })
    @OncePerTick()
    async slow(): Promise<void> {
      ran.push('older');
    }
  }
  return Reports;
})();

describe('a pause', () => {
  it('applies to an instance that has not polled yet, and survives a deployment', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    // immediately, before the other instance's next poll
    await jobsOf(one).pause('Reports.nightly', { by: 'anna' });
    await apps.leapTo('2026-06-01T03:00:00Z');
    await apps.fire('nightly', two, one);
    expect(ran).toEqual([]);
    expect(two.events).toContainEqual(
      expect.objectContaining({ type: 'skipped', why: 'anna has paused the job' }),
    );
    await apps.stop(one, two);
    const next = await apps.start(Reports);
    expect((await jobsOf(next).list()).find(({ job }) => job === 'Reports.nightly')).toMatchObject({
      paused: true,
      pausedBy: 'anna',
    });
    await apps.leapTo('2026-06-01T04:00:00Z');
    await apps.fire('nightly', next);
    // the leader has handed off the tick of its own job, which is not paused
    expect(ran).toEqual(['led']);
  });

  it('lets a running job finish, and catches up nothing on resume', async () => {
    const one = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('slow', one);
    await jobsOf(one).pause('Reports.slow');
    await apps.pass(180_000);
    gate.open();
    await turns(10);
    await jobsOf(one).resume('Reports.slow');
    await apps.pass(5_000);
    expect(await runHistory(one, 'Reports.slow')).toEqual(['03:00:00 cron 1 done']);
    await apps.passUntil('2026-06-01T03:04:00Z');
    await apps.fire('slow', one);
    expect(await runHistory(one, 'Reports.slow')).toEqual(['03:00:00 cron 1 done', '03:04:00 cron 1 done']);
  });

  it('reaches an unrecorded interval job within seconds', async () => {
    const one = await apps.start(Reports);
    await jobsOf(one).pause('Reports.quick');
    await apps.pass(4_000);
    quick = 0;
    await one.app.get(Reports).quick();
    expect(quick).toBe(0);
    await jobsOf(one).resume('Reports.quick');
    await apps.pass(4_000);
    await one.app.get(Reports).quick();
    expect(quick).toBeGreaterThan(0);
    expect(await runHistory(one, 'Reports.quick')).toEqual([]);
  });
});

describe('a manual run', () => {
  it('works while the job is paused, records the user, and keeps the schedule', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    const jobs = jobsOf(two);
    await jobs.pause('Reports.nightly');
    const ids = await Promise.all([
      jobs.trigger('Reports.nightly', { by: 'ben' }),
      jobs.trigger('Reports.nightly', { by: 'ben' }),
    ]);
    expect(new Set(ids).size).toBe(1);
    await apps.pass(5_000);
    expect(ran).toEqual([expect.stringMatching(/^manual tick:Reports.nightly:.*\/manual$/)]);
    expect(await jobs.runs('Reports.nightly')).toMatchObject([
      { id: ids[0], cause: 'manual', by: 'ben', outcome: 'done' },
    ]);
    await jobs.resume('Reports.nightly');
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('nightly', one, two);
    expect(ran).toHaveLength(2);
  });

  it('of a leader-only job runs on the leader', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    await apps.pass(5_000);
    const follower = one.leaders.isLeader('reports') ? two : one;
    await jobsOf(follower).trigger('Reports.led');
    await apps.pass(5_000);
    expect(ran.filter((what) => what === 'led')).toHaveLength(1);
    const [run] = await jobsOf(one).runs('Reports.led');
    expect(run?.replica.startsWith(follower === one ? 'replica-2~' : 'replica-1~')).toBe(true);
  });

  it('runs only on an instance that has the job', async () => {
    const older = await apps.start(Older);
    await jobsOf(older).list();
    const newer = await apps.start(Reports);
    await apps.pass(5_000);
    await jobsOf(older).trigger('Reports.nightly');
    await apps.pass(5_000);
    expect(ran).toHaveLength(1);
    await apps.stop(newer);
    await jobsOf(older).trigger('Reports.nightly');
    await apps.pass(20_000);
    expect(ran).toHaveLength(1);
    const nightly = (await jobsOf(older).list()).find(({ job }) => job === 'Reports.nightly');
    expect(nightly).toMatchObject({ replicas: [], last: { outcome: 'done' } });
    // after a rollback, the job still has its history and pending run
    const again = await apps.start(Reports);
    await apps.pass(5_000);
    expect(await jobsOf(again).runs('Reports.nightly')).toMatchObject([
      { cause: 'manual', outcome: 'done' },
      { cause: 'manual', outcome: 'done' },
    ]);
  });

  it('is rejected for an unknown job', async () => {
    const jobs = jobsOf(await apps.start(Reports));
    expect(await failureOf(jobs.trigger('Report.nightly'))).toMatchObject({
      code: 'JOB_NOT_FOUND',
      message:
        'No instance has registered the job "Report.nightly"; use a name from JobService.list. If the lock server has lost data, a running instance registers its jobs again, at the latest at their next tick.',
    });
  });
});

describe('a cancelled run', () => {
  it('is aborted, and is recorded as running until it stops', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('polite', one);
    await apps.fire('slow', one);
    const [polite] = await jobsOf(two).runs('Reports.polite');
    const [slow] = await jobsOf(two).runs('Reports.slow');
    expect(await jobsOf(two).cancel(polite!.id, { by: 'anna' })).toBe(true);
    expect(await jobsOf(two).cancel(slow!.id, { by: 'anna' })).toBe(true);
    await apps.pass(5_000);
    expect(await jobsOf(two).runs('Reports.polite')).toMatchObject([
      { outcome: 'failed', cancelledBy: 'anna', error: 'anna cancelled this run of Reports.polite.' },
    ]);
    expect(abortReason).toMatchObject({ code: 'JOB_CANCELLED' });
    expect(await jobsOf(two).runs('Reports.slow')).toMatchObject([
      { outcome: 'running', cancelledBy: 'anna' },
    ]);
    gate.open();
    await turns(10);
    expect(await jobsOf(two).runs('Reports.slow')).toMatchObject([{ outcome: 'done', cancelledBy: 'anna' }]);
    expect(await jobsOf(two).cancel(slow!.id)).toBe(false);
    expect(await failureOf(jobsOf(two).cancel('nightly'))).toMatchObject({
      message: expect.stringMatching(/^"nightly" is not a run id/),
    });
  });

  it('aborts the signal of jobs.current under other guards than @OncePerTick', async () => {
    class Imports {
      constructor(private readonly jobs: JobService) {}

      @Cron('0 * * * *', { name: 'load' })
      @Locked('load')
      async load(): Promise<void> {
        await gate.opened;
        this.jobs.current?.signal.throwIfAborted();
      }
    }
    Reflect.defineMetadata('design:paramtypes', [JobService], Imports);
    const one = await apps.start(Imports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('load', one);
    const [run] = await jobsOf(one).runs('Imports.load');
    await jobsOf(one).cancel(run!.id, { by: 'anna' });
    await apps.pass(5_000);
    gate.open();
    await turns(10);
    expect(await jobsOf(one).runs('Imports.load')).toMatchObject([
      { outcome: 'failed', error: 'anna cancelled this run of Imports.load.' },
    ]);
  });

  it('does not affect the next run', async () => {
    const one = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('slow', one);
    await apps.passUntil('2026-06-01T03:01:00Z');
    await apps.fire('slow', one);
    const [later, earlier] = await jobsOf(one).runs('Reports.slow');
    await jobsOf(one).cancel(earlier!.id);
    await apps.pass(5_000);
    const runs = await jobsOf(one).runs('Reports.slow');
    expect(runs.map(({ id, cancelledBy }) => [id, cancelledBy])).toEqual([
      [later!.id, undefined],
      [earlier!.id, 'replica-1'],
    ]);
    gate.open();
  });
});

describe('a tick that overlaps the previous run', () => {
  it('is recorded as skipped, with the current lock holder', async () => {
    const one = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('polite', one);
    await apps.passUntil('2026-06-01T03:01:00Z');
    await apps.fire('polite', one);
    const [second, first] = await jobsOf(one).runs('Reports.polite');
    expect([first?.outcome, second?.outcome, second?.error]).toEqual([
      'running',
      'skipped',
      'it is held by replica-1',
    ]);
    await jobsOf(one).cancel(first!.id);
  });
});
