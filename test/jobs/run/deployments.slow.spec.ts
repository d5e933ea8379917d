import { once } from 'node:events';
import { describe, expect, it, jest } from '@jest/globals';
import { Inject } from '@nestjs/common';
import { JobService, OnJobFailed, type JobHandler, type JobRecord } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { MemoryJobLogStore } from '../../../lib/jobs/records/stores/memory/memory-job-log-store.js';
import type { LeaderApp } from '../../support/apps/leader-app.js';
import { jobsOf, runHistory } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';
import { Gate } from '../../support/gate.js';

const DAILY = { cron: '0 3 * * *', timeZone: 'UTC' };
const fixture = new JobFixture();

class Alerts {
  @OnJobFailed()
  alert(record: JobRecord): void {
    fixture.alerts.push(record);
  }
}

async function startWith(count: number, handler: JobHandler = fixture.handler): Promise<LeaderApp> {
  const replica = await fixture.apps.start(Alerts);
  for (let nth = 0; nth < count; nth++) await jobsOf(replica).register(`job:${nth}`, DAILY, handler);
  return replica;
}

describe.each([{ onCrash: 'retry' }, { retry: { times: 1, backoff: 0 } }] as const)('with %j', (options) => {
  it.each([
    ['shutdown', 'failed', '03:01:00'],
    ['crash', 'died', '03:01:00'],
    ['crash', 'died', '04:00:00'],
  ])('the replacement repeats a run after a %s (%s), starting at %s', async (end, outcome, time) => {
    const { apps } = fixture;
    const one = await apps.start(fixture.job('a', DAILY.cron, { ...options, work: () => new Gate().opened }));
    await fixture.until('03:00:00');
    await apps.tick('a', one);
    if (end === 'crash') apps.cut(one);
    else await apps.stop(one);
    await apps.leapTo(`2026-06-01T${time}Z`);
    const two = await apps.start(fixture.job('a', DAILY.cron, options));
    await apps.pass(30_000);
    expect([await runHistory(two, 'a'), fixture.alerts]).toEqual([
      [`03:00:00 cron 1 ${outcome}`, '03:00:00 retry 2 done'],
      [],
    ]);
  });

  it('an instance that fired the same tick repeats an interrupted run once', async () => {
    const { apps } = fixture;
    const one = await apps.start(fixture.job('a', DAILY.cron, { ...options, work: () => new Gate().opened }));
    const two = await apps.start(
      fixture.job('a', DAILY.cron, { ...options, work: () => sleep(one.clock, 20_000) }),
    );
    await fixture.until('03:00:00');
    await apps.tick('a', one, two);
    await apps.stop(one);
    await apps.pass(120_000);
    expect(fixture.ran).toHaveLength(2);
  });
});

it('atMost aborts the signal of a run', async () => {
  const one = await fixture.apps.start();
  await jobsOf(one).register('a', { ...DAILY, atMost: '5s' }, ({ signal }) => once(signal, 'abort'));
  await fixture.until('03:00:06');
  expect(await runHistory(one, 'a')).toEqual(['03:00:00 cron 1 timed-out']);
});

describe('many jobs that are due together', () => {
  it('start without waiting for each other to end', async () => {
    const one: LeaderApp = await startWith(300, (run) => (fixture.handler(run), sleep(one.clock, 5_000)));
    await fixture.until('03:00:00');
    expect(fixture.ran).toHaveLength(300);
  });

  it('all run when their instance is replaced before it has started them', async () => {
    const { apps } = fixture;
    const old = await startWith(0);
    const options = { ...DAILY, place: 'least-busy' } as const;
    class Reports {
      async onModuleInit(): Promise<void> {
        await register(this.jobs);
      }
      constructor(@Inject(JobService) private readonly jobs: JobService) {}
    }
    // placement delays the claims of a busy instance, like a slow server
    const register = async (jobs: JobService): Promise<void> => {
      for (let nth = 0; nth < 400; nth++)
        await jobs.register(`job:${nth}`, options, (run) => (fixture.handler(run), sleep(old.clock, 2_000)));
    };
    await register(jobsOf(old));
    await fixture.until('03:00:01');
    expect(fixture.ran.length).toBeLessThan(300);
    await apps.start(Alerts, Reports);
    await apps.stop(old);
    await apps.pass(40_000);
    expect([fixture.ran.length, new Set(fixture.ran).size, fixture.alerts]).toEqual([400, 400, []]);
  });
});

describe('an idle heartbeat', () => {
  it('reads as many logs for 300 jobs as for 20', async () => {
    const { apps } = fixture;
    await apps.leapTo('2026-06-01T04:00:00Z');
    const reads: number[] = [];
    for (const count of [20, 300]) {
      const replica = await startWith(count);
      await apps.pass(20_000);
      const exchange = jest.spyOn(MemoryJobLogStore.prototype, 'exchange');
      await apps.pass(20_000);
      reads.push(
        Math.max(...exchange.mock.calls.map(([, wanted]) => (wanted === 'all' ? Infinity : wanted.length))),
      );
      exchange.mockRestore();
      await apps.stop(replica);
    }
    expect(reads).toEqual([21, 21]);
  });

  it('still finds the changes that another process makes to any job', async () => {
    const { apps } = fixture;
    await apps.leapTo('2026-06-01T04:00:00Z');
    await startWith(300);
    const admin = jobsOf(await apps.start());
    await apps.pass(20_000);
    await admin.trigger('job:250');
    await admin.reschedule('job:260', { cron: '25 0 4 * * *' });
    await apps.pass(6_000);
    expect(fixture.ran).toEqual(['job:250 04:00:20', 'job:260 04:00:25']);
  });
});

describe('a registered job that has lost its last instance', () => {
  it.each(['a rolling deployment', 'a restart', 'a crash'])('is reported once after %s', async (how) => {
    const { apps } = fixture;
    await apps.leapTo('2026-06-02T02:59:00Z');
    const old = await startWith(1);
    if (how === 'a restart') await apps.stop(old);
    await startWith(0);
    await startWith(0);
    if (how === 'a crash') apps.cut(old);
    if (how === 'a rolling deployment') await apps.stop(old);
    await apps.pass(30_000);
    expect(fixture.logged).toContainEqual(expect.stringMatching(/^No live instance has registered job:0, /));
    await apps.pass(60_000);
    await startWith(0);
    await apps.pass(30_000);
    expect(fixture.alerts).toMatchObject([
      { job: 'job:0', outcome: 'missed', tick: new Date('2026-06-02T03:00:00Z') },
    ]);
  });

  it('still catches up when it returns', async () => {
    const { apps } = fixture;
    await apps.stop(await startWith(1));
    const one = await startWith(0);
    await fixture.until('03:01:00');
    await jobsOf(one).register('job:0', { ...DAILY, misfire: 'last' }, fixture.handler);
    await apps.pass(10_000);
    expect([fixture.alerts.length, fixture.ran]).toEqual([1, ['job:0 03:00:00']]);
  });
});
