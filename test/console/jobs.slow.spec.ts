import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { JobService, LockModule, OncePerTick, Sharded, type LockBackend, type Shard } from 'nestjs-interlock';
import type { ConsoleState, LockPage, RunRow } from 'nestjs-interlock/console';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { DOCUMENT_SERVERS, type RunningServer } from '../jobs/support/document-servers.js';
import { consoleApp, isAdmin, StaffGuard, type ConsoleApp } from '../support/apps/console-app.js';
import { until } from '../support/until.js';
import { variants } from '../support/variants.js';

const HOSTILE = '<img src=x onerror="alert(1)">';
const NEW_YEAR = '0 0 1 1 *';

@Injectable()
class Reports {
  @Cron(NEW_YEAR)
  @OncePerTick()
  yearly(): void {
    throw new Error(HOSTILE + '!'.repeat(5_000));
  }

  @Cron(NEW_YEAR)
  @Sharded({ group: 'imports', shards: 4 })
  import(shards: readonly Shard[]): number {
    return shards.length;
  }
}

/** @param backend one without queues; default: memory */
async function shop(backend?: LockBackend): Promise<ConsoleApp> {
  const imports = [
    ScheduleModule.forRoot(),
    LockModule.forRoot({
      prefix: 'interlock',
      identity: 'shop-1',
      version: '2.3.1',
      callTimeout: '10s',
      ...(backend && { backend }),
    }),
    ...(backend ? [] : [QueueModule.forRoot({ maxDeliveries: 1 })]),
  ];
  const app = await consoleApp(
    'Express',
    { guards: [StaffGuard], write: isAdmin },
    { imports, providers: [Reports] },
  );
  // the console looks for new jobs only in every fifth poll
  await until(async () => (await app.app.get(JobService).list()).length === 2, 'the jobs are recorded');
  return app;
}

/** Polls the state until the condition holds, and returns it. */
async function stateWhen({ ask }: ConsoleApp, isSo: (state: ConsoleState) => boolean): Promise<ConsoleState> {
  let state: ConsoleState | undefined;
  await until(async () => {
    state = (await (await ask('/state', { staff: 'reader' })).json()) as ConsoleState;
    return isSo(state);
  }, 'the console shows it');
  return state as ConsoleState;
}

function jobTests(start: () => Promise<ConsoleApp>): void {
  it('shows live instances with their versions, jobs and shard owners', async () => {
    const app = await start();
    const state = await stateWhen(app, ({ shards }) => shards?.[0]?.replicas.length === 4);
    expect(state).toMatchObject({
      replicas: [{ replica: 'shop-1', version: '2.3.1', isAlive: true }],
      missed: [],
      shards: [{ group: 'imports', replicas: ['shop-1', 'shop-1', 'shop-1', 'shop-1'] }],
    });
    const locks = (await (await app.ask('/locks?pattern=shard*', { staff: 'reader' })).json()) as LockPage;
    const holders = locks.rows.flatMap((row) => row.holders.map(({ replica }) => replica));
    expect([locks.rows.some(({ key }) => key === 'shard-map:imports'), new Set(holders)]).toEqual([
      true,
      new Set(['shop-1']),
    ]);
    const yearly = state.jobs?.find(({ job }) => job === 'Reports.yearly');
    expect(yearly).toMatchObject({ pattern: NEW_YEAR, paused: false, replicas: ['shop-1'], runs: [] });
    expect(yearly?.nextMs).toBeGreaterThan(state.atMs);
  });

  it('attributes triggers and pauses to the user, and truncates errors', async () => {
    const app = await start();
    const job = 'Reports.yearly';
    // The server may still have the job's record from an earlier test, while this instance has not joined yet.
    await stateWhen(
      app,
      ({ jobs }) => jobs?.some((one) => one.job === job && one.replicas.length > 0) === true,
    );
    expect(await (await app.act('admin', { type: 'trigger-job', job })).json()).toMatchObject({ done: true });
    expect(await (await app.act('admin', { type: 'pause-job', job })).json()).toMatchObject({ done: true });
    const rowOf = ({ jobs }: ConsoleState) => jobs?.find((one) => one.job === job);
    const state = await stateWhen(app, (now) => rowOf(now)?.runs[0]?.outcome === 'failed');
    expect(rowOf(state)).toMatchObject({ paused: true, pausedBy: 'admin' });
    const runs = (await (await app.ask(`/runs?job=${job}`, { staff: 'reader' })).json()) as RunRow[];
    expect(runs).toMatchObject([{ job, cause: 'manual', by: 'admin', replica: 'shop-1' }]);
    expect(runs[0]?.error).toContain(HOSTILE);
    expect(runs[0]?.error?.length).toBeLessThan(600);
  });
}

describe.each(variants(DOCUMENT_SERVERS))(
  'the console of an application with jobs on $name',
  ({ Server, backend }) => {
    let server: RunningServer;
    beforeAll(async () => {
      server = await Server.start();
    });
    afterAll(() => server.stop());

    jobTests(() => shop(backend(server.url)));
  },
);

describe('the console of an application with jobs', () => {
  jobTests(shop);

  it('lists the start of the last run, once a job has run', async () => {
    const app = await shop();
    const job = 'Reports.yearly';
    await app.app.get(JobService).trigger(job);
    const runOf = ({ jobs }: ConsoleState) => jobs?.find((one) => one.job === job)?.runs[0];
    const state = await stateWhen(app, (now) => runOf(now)?.outcome === 'failed');

    const list = (await (await app.ask('/jobs', { staff: 'reader' })).json()) as {
      rows: { lastRunMs?: number }[];
    };
    expect(list.rows.map(({ lastRunMs }) => lastRunMs)).toEqual([runOf(state)?.startedMs, undefined]);
  });

  it('redrives dead letters', async () => {
    const app = await shop();
    const queues = app.app.get(QueueService);
    await queues.push('mail', 'hello');
    await (await queues.take('mail'))?.reject();
    const state = await stateWhen(app, (now) => now.queues?.[0]?.dead === 1);
    expect(state.queues).toMatchObject([{ queue: 'mail', waiting: 0, taken: 0, dead: 1, paused: false }]);
    const answer = await app.act('admin', { type: 'redrive-queue', queue: 'mail' });
    expect(await answer.json()).toEqual({ done: true, says: 'Moved 1 dead letter back to "mail".' });
    await expect(queues.inspect('mail')).resolves.toMatchObject({ waiting: 1, dead: 0 });
  });
});
