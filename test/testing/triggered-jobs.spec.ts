import { afterEach, describe, expect, it } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  JobHandler,
  JobService,
  LeaderOnly,
  Locked,
  OncePerTick,
  OnJobFailed,
  Sharded,
  trackTransaction,
  type JobContext,
  type JobRecord,
  type Shard,
} from 'nestjs-interlock';
import { LockDriver, LockTestingModule } from 'nestjs-interlock/testing';
import { recordLog } from '../support/apps/log-recorder.js';
import { until } from '../support/gate.js';

recordLog();
const YEARLY = '0 3 1 1 *';

let work: (input?: unknown) => unknown;
let alerts: JobRecord[];
let app: TestingModule;
afterEach(() => app.close());

const fail = (): never => {
  throw new Error('export failed');
};

class Exports {
  @Cron(YEARLY, { name: 'yearly' })
  @OncePerTick()
  async perTick(): Promise<unknown> {
    return work();
  }

  @Cron(YEARLY)
  @OncePerTick({ retry: { times: 2, backoff: '1h' } })
  async retried(): Promise<unknown> {
    return work();
  }

  @Interval(3_600_000)
  @LeaderOnly()
  async leading(): Promise<unknown> {
    return work();
  }

  @Cron(YEARLY)
  @Locked('export')
  async locked(): Promise<unknown> {
    return work();
  }

  @Cron(YEARLY)
  @Sharded({ group: 'exports', shards: 4 })
  async sharded(shards: readonly Shard[]): Promise<unknown> {
    return work(shards.length);
  }

  @JobHandler('export')
  async stored({ data }: JobContext): Promise<unknown> {
    return work(data);
  }

  @OnJobFailed()
  async alert(record: JobRecord): Promise<void> {
    await new Promise(setImmediate);
    alerts.push(record);
  }
}

async function start(locks: DynamicModule = LockTestingModule.passThrough()): Promise<JobService> {
  alerts = [];
  work = fail;
  app = await Test.createTestingModule({
    imports: [locks, ScheduleModule.forRoot()],
    providers: [Exports],
  }).compile();
  await app.init();
  const jobs = app.get(JobService);
  await jobs.register('registered', { cron: YEARLY }, () => work());
  await jobs.schedule('stored', { handler: 'export', cron: YEARLY, data: { customer: '42' } });
  return jobs;
}

describe('trigger() under pass-through locks', () => {
  it.each([
    ['Exports.perTick', undefined],
    ['Exports.leading', undefined],
    ['Exports.locked', undefined],
    ['Exports.sharded', 4],
    ['registered', undefined],
    ['stored', { customer: '42' }],
  ])('runs %s and its alert before it resolves, each time', async (job, input) => {
    const jobs = await start();
    const failed = await jobs.trigger(job, { by: 'test' });
    expect(alerts).toMatchObject([
      { id: failed, job, outcome: 'failed', error: 'export failed', by: 'test' },
    ]);

    work = (given) => (jobs.current?.log('exported'), { given, cause: jobs.current?.cause });
    const done = await jobs.trigger(job);
    expect(await jobs.run(done)).toMatchObject({
      outcome: 'done',
      result: { cause: 'manual', ...(input && { given: input }) },
      log: [{ message: 'exported' }],
    });
    expect((await jobs.runs(job)).map(({ id }) => id)).toEqual([done, failed]);
    expect(alerts).toHaveLength(1);
  });

  it('accepts the name of a @Cron', async () => {
    const jobs = await start();
    const id = await jobs.trigger('yearly');
    expect(await jobs.runs('yearly')).toMatchObject([{ id, job: 'Exports.perTick' }]);
  });

  it('gives the alert of a stored job its handler and data, and keeps its schedule', async () => {
    const jobs = await start();
    const before = await jobs.schedules();
    await jobs.trigger('stored');

    expect(alerts).toMatchObject([{ handler: 'export', data: { customer: '42' } }]);
    expect(await jobs.schedules()).toEqual(before);
  });

  it('retries without the backoff, and alerts after the last attempt', async () => {
    const jobs = await start();
    await jobs.trigger('Exports.retried');

    expect((await jobs.runs('Exports.retried')).map(({ attempt }) => attempt)).toEqual([3, 2, 1]);
    expect(alerts).toMatchObject([{ attempt: 3, cause: 'retry' }]);
  });

  it('lets rerun() repeat a failed tick until it has succeeded', async () => {
    const jobs = await start();
    const id = await jobs.trigger('Exports.perTick');
    work = () => 'exported';

    expect(await jobs.run(await jobs.rerun(id))).toMatchObject({
      outcome: 'done',
      attempt: 2,
      tick: alerts[0]?.tick,
    });
    await expect(jobs.rerun(id)).rejects.toMatchObject({ code: 'JOB_RERUN_REFUSED' });
  });

  it('rejects a job or handler that the testing module lacks', async () => {
    const jobs = await start();
    await jobs.remove('registered');
    await jobs.schedule('orphan', { handler: 'gone', cron: YEARLY });

    await expect(jobs.trigger('registered')).rejects.toThrow('Pass-through locks know no job "registered"');
    await expect(jobs.trigger('orphan')).rejects.toThrow('No provider has @JobHandler("gone")');
  });

  it('runs after the commit of its transaction, and not after a rollback', async () => {
    const jobs = await start();
    const database = { connection: {}, transaction: <T>(run: (client: object) => Promise<T>) => run({}) };
    const trigger = (job: string): Promise<string> => jobs.trigger(job, { transaction: true });
    await expect(trackTransaction(database, () => trigger('stored').then(fail))).rejects.toThrow();
    await trackTransaction(database, async () => {
      await trigger('registered');
      expect(await jobs.runs('registered')).toEqual([]);
    });

    await until(() => alerts.length > 0);
    expect(alerts).toMatchObject([{ job: 'registered' }]);
  });
});

it.each(['Exports.perTick', 'registered', 'stored'])(
  'driven() runs the triggered job %s as the clock advances',
  async (job) => {
    const jobs = await start(LockTestingModule.driven());
    await jobs.trigger(job);
    await app.get(LockDriver).advance('1s');

    expect(alerts).toMatchObject([{ job, outcome: 'failed' }]);
  },
);
