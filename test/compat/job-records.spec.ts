import { afterAll, describe, expect, it, jest } from '@jest/globals';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { JobService, LockModule, LockService, OncePerTick } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { JobState } from '../../lib/jobs/records/state/job-state.js';
import { RedisJobLogStore } from '../../lib/jobs/records/stores/redis/redis-job-log-store.js';
import { runtimeOf } from '../../lib/locks/runtime-of.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { simulate } from '../models/jobs/simulation.js';
import { until } from '../support/until.js';
import { AppProcess } from './app-process.js';
import { releasesFrom } from './releases/index.mjs';

const JOB = 'Reports.failing';
const server = await RedisServer.start();
afterAll(() => server.stop());

class Reports {
  @Cron('0 3 29 2 *')
  @OncePerTick()
  async failing(): Promise<void> {
    throw new Error('out of ink');
  }
}

async function startCurrent(...providers: (typeof Reports)[]) {
  const locks = LockModule.forRoot({ backend: redis(server.url), prefix: 'mixed', callTimeout: '10s' });
  const module = await Test.createTestingModule({
    imports: [locks, ScheduleModule.forRoot()],
    providers,
  }).compile();
  module.useLogger(false);
  await module.init();
  const link = await runtimeOf(module.get(LockService)).context.server.link('Job records', ['redis']);
  return {
    jobs: module.get(JobService),
    journal: new RedisJobLogStore(link, 'mixed'),
    [Symbol.asyncDispose]: () => module.close(),
  };
}

describe.each(releasesFrom('0.1b'))('job records shared with %s', (release) => {
  it('lead both versions to the same decision after every entry', async () => {
    const jobs = join(import.meta.dirname, `../../.tmp/compat/${release}/package/dist/jobs`);
    const path = ['records', 'state', 'records/state']
      .map((folder) => join(jobs, folder, 'job-state.js'))
      .find(existsSync)!;
    const released = (await import(path)) as {
      JobState: new (snapshot: string) => Pick<JobState, 'apply'> & { seen?: object; data?: object };
    };
    const annotations = [
      'unaudited',
      'resolvedBy',
      'supersededBy',
      'error',
      'reason',
      'missedTicks',
      'missedSinceMs',
      'isOverrun',
      'handoff',
      'lastLongRun',
      'result',
      'parts',
      'settledTicks',
      'shards',
      'unusedSinceMs',
    ];
    const decisions = (data: object): unknown =>
      JSON.parse(
        JSON.stringify(data, (key, value: unknown) => (annotations.includes(key) ? undefined : value)),
      );
    const pairs: unknown[][] = [];
    const { apply } = JobState.prototype;
    const spy = jest.spyOn(JobState.prototype, 'apply').mockImplementation(function (
      this: JobState,
      ...entry
    ) {
      const old = new released.JobState(this.snapshot);
      old.apply(...entry);
      apply.apply(this, entry);
      pairs.push([decisions(this.data), decisions(old.seen ?? old.data!)]);
    });
    // a decorated, a registered, a leader-only and a sharded job
    for (const seed of [0, 2, 10, 12]) await simulate(seed);
    spy.mockRestore();
    expect(pairs.length).toBeGreaterThan(100);
    for (const [current, old] of pairs) expect(current).toEqual(old);
  });

  if (release === '0.1b')
    it('keep stacks, reruns and overrides when the old version compacts the log', async () => {
      await using admin = await startCurrent();
      const { jobs, journal } = admin;
      const info = async () => (await jobs.list()).find(({ job }) => job === JOB);
      const compactions = async () =>
        (await journal.exchange(undefined, 'all')).pages.find(({ log }) => log === JOB)?.generation;
      await using worker = await startCurrent(Reports);
      await until(async () => (await info()) !== undefined, 'the job is listed');
      const id = await worker.jobs.trigger(JOB);
      await until(async () => (await info())?.last?.outcome === 'failed', 'the run has failed');
      await worker.jobs.reschedule(JOB, { cron: '0 4 29 2 *' });
      await worker.jobs.register('tenant', { cron: '0 4 29 2 *' }, () => undefined);
      await worker[Symbol.asyncDispose]();

      await using old = await AppProcess.start(
        'features',
        release,
        { kind: 'redis', url: server.url },
        'mixed',
      );
      await until(async () => (await info())?.pattern === '0 3 29 2 *', 'it has written its plan');
      await jobs.rerun(id);
      const before = await compactions();
      while ((await compactions()) === before) await old.do('resumeJob', JOB);
      await until(async () => (await info())?.last?.error === 'out of paper', 'it has done the rerun');

      await using _upgraded = await startCurrent(Reports);
      await until(async () => (await info())?.pattern === '0 4 29 2 *', 'the override is back');
      const first = await jobs.run(id);
      expect(first?.stack).toContain('out of ink');
      expect(await old.do('runs', JOB)).toMatchObject([{ id: `${id}#2` }, { id }]);
      expect(await jobs.run(`${id}#2`)).toMatchObject({ tick: first?.tick });
      expect(await old.do('listJobs')).toHaveLength(3);
      await jobs.remove('tenant');
      expect(await old.do('listJobs')).toHaveLength(2);
    }, 120_000);
});
