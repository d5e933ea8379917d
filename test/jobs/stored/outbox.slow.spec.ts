import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { Logger, type Provider } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import mysql2 from 'mysql2';
import pg from 'pg';
import {
  JobHandler,
  JobService,
  LockModule,
  OnJobFailed,
  type JobRecord,
  trackTransaction,
  type JobContext,
  type LockBackend,
} from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { publicPostgres } from '../../support/backends/public-postgres.js';
import { OutboxWriter } from '../../../lib/jobs/changes/outbox-writer.js';
import { SqlScheduleOutbox } from '../../../lib/jobs/stored/stores/sql/sql-schedule-outbox.js';
import { Gate } from '../../support/gate.js';
import { AS_MYSQL, MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';
import { providerWith } from '../support/provider-with.js';

interface Connection {
  query(sql: string, values?: string[]): Promise<unknown>;
  end(): Promise<void>;
}

interface Database {
  readonly name: string;
  readonly start: () => Promise<{ readonly url: string; stop(): Promise<void> }>;
  readonly backend: (url: string) => LockBackend;
  readonly connect: (url: string) => Promise<Connection>;
  /** Also takes the snapshot. */
  readonly begin: string;
}

const DATABASES: readonly Database[] = [
  {
    name: 'PostgreSQL',
    start: () => PostgresServer.start(),
    backend: publicPostgres,
    connect: async (url) => {
      const client = new pg.Client(url);
      await client.connect();
      return client;
    },
    begin: 'BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT 1',
  },
  ...MYSQL_FLAVORS.map((flavor): Database => ({
    name: flavor.name,
    start: () => flavor.start(...AS_MYSQL),
    backend: mysql,
    connect: async (url) => mysql2.createConnection(url).promise(),
    begin: 'START TRANSACTION WITH CONSISTENT SNAPSHOT',
  })),
];
const DAILY = { handler: 'report', cron: '0 9 29 2 *', timeZone: 'UTC' };
const now = () => ({ handler: 'report', at: new Date() });

const urls = new Map<Database, string>();
const stops: (() => Promise<void>)[] = [];
const cleanups: (() => Promise<void>)[] = [];
let prefixes = 0;
let ran: string[];
let logged: string[];

class Reports {
  @JobHandler('report')
  async send({ name }: JobContext): Promise<void> {
    ran.push(name);
  }
}

beforeAll(async () => {
  for (const database of DATABASES) {
    const server = await database.start();
    stops.push(() => server.stop());
    urls.set(database, server.url);
  }
});
afterAll(() => Promise.all(stops.map((stop) => stop())));
beforeEach(() => {
  prefixes++;
  [ran, logged] = [[], []];
  for (const level of ['warn', 'error'] as const)
    jest.spyOn(Logger.prototype, level).mockImplementation((message: unknown) => {
      if (/job|transaction/i.test(String(message))) logged.push(String(message));
    });
});
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  jest.restoreAllMocks();
});

async function start(backend: LockBackend, ...providers: Provider[]): Promise<JobService> {
  const locks = LockModule.forRoot({ backend, prefix: `outbox${prefixes}`, callTimeout: '20s' });
  const module = await Test.createTestingModule({ imports: [locks], providers }).compile();
  module.useLogger(false);
  await module.init();
  cleanups.push(() => module.close());
  return module.get(JobService);
}

async function begin(database: Database, url = urls.get(database) ?? ''): Promise<Connection> {
  const connection = await database.connect(url);
  cleanups.push(() => connection.end());
  await connection.query(database.begin);
  return connection;
}

/** A tracked transaction that ends with the given statement. */
function track(connection: Connection, end: string, work: () => Promise<unknown>): Promise<unknown> {
  const transaction = async <T>(run: (client: Connection) => Promise<T>): Promise<T> => {
    const result = await run(connection);
    await connection.query(end);
    if (end === 'ROLLBACK') throw new Error('rolled back');
    return result;
  };
  return trackTransaction({ connection, transaction }, work).catch((error: unknown) => {
    if (end !== 'ROLLBACK') throw error;
  });
}

/** As if the process died right after each commit. */
function neverRelayOwnCommits(): void {
  jest
    .spyOn(OutboxWriter.prototype as unknown as { apply(): Promise<boolean> }, 'apply')
    .mockResolvedValue(false);
}

const states = async (jobs: JobService): Promise<string[]> =>
  (await jobs.schedules({ limit: 1_000 })).jobs.map(({ job, state }) => `${job} ${state}`);

describe.each(DATABASES)('a change in a transaction on the database of the jobs, on $name', (database) => {
  const url = (): string => urls.get(database) ?? '';
  const startApp = (...providers: Provider[]): Promise<JobService> =>
    start(database.backend(url()), ...providers);

  it('can be the first use, which creates the table during the transaction', async () => {
    const jobs = await startApp();
    const transaction = await begin(database);
    const data = { text: `界 '\\ ? $1` };
    await jobs.schedule(`größe '?`, { ...DAILY, data, transaction });
    await transaction.query('COMMIT');
    expect((await jobs.schedules()).jobs).toMatchObject([{ job: `größe '?`, data }]);
  });

  it('has the failed attempt reported if it drops a retry', async () => {
    const alerts: JobRecord[] = [];
    const jobs = await startApp(
      providerWith([JobHandler('report')], () => Promise.reject(new Error('out of paper'))),
      providerWith([OnJobFailed()], (record: JobRecord) => alerts.push(record)),
    );
    await jobs.schedule('a', { ...now(), retry: { times: 1, backoff: '1h' } });
    await until(async () => (await jobs.runs('a'))[0]?.outcome === 'failed', 'it has failed');
    const transaction = await begin(database);
    await jobs.remove('a', { transaction });
    await transaction.query('COMMIT');
    await until(() => alerts.length > 0, 'it is reported');
    expect(alerts).toMatchObject([{ job: 'a', error: 'out of paper' }]);
  });

  it.each([
    ['COMMIT', ['a paused', 'paused scheduled'], ['a', 'welcome']],
    ['ROLLBACK', ['billing scheduled', 'paused paused'], []],
  ])('follows its %s, and blocks nobody until then', async (end, expected, runs) => {
    const [jobs, other] = [await startApp(), await startApp(Reports)];
    for (const name of ['billing', 'paused']) await jobs.schedule(name, DAILY);
    await jobs.pause('paused');
    const transaction = await begin(database);
    await jobs.schedule('welcome', { ...now(), transaction });
    await jobs.remove('billing', { transaction });
    await jobs.schedule('a', { ...DAILY, transaction });
    await jobs.reschedule('a', { cron: '0 10 29 2 *' }, { transaction });
    await jobs.pause('a', { transaction });
    await jobs.resume('paused', { transaction });
    const id = await jobs.trigger('a', { transaction });

    const manual = await other.trigger('billing');
    await until(async () => (await other.run(manual))?.outcome === 'done', 'the job has run meanwhile');
    expect([await states(other), ran.splice(0)]).toEqual([
      ['billing scheduled', 'paused paused'],
      ['billing'],
    ]);

    await transaction.query(end);
    await until(async () => (await states(other)).join() === expected.join(), 'the runs have ended');
    await until(() => ran.length === runs.length, 'the jobs have run');
    expect([ran.toSorted(), logged]).toEqual([runs, []]);
    if (end === 'COMMIT')
      expect((await other.schedules()).jobs[0]).toMatchObject({ pattern: '0 10 29 2 *', last: { id } });
  });

  it('takes effect for every reader with the commit, also if its process is killed then', async () => {
    const jobs = await startApp();
    await jobs.schedule('cancelled', now());
    const program = ['--import', './scripts/ts.mjs', 'test/jobs/support/committing-child.ts'];
    const child = spawn(process.execPath, [...program, url(), `outbox${prefixes}`], {
      cwd: join(import.meta.dirname, '../../..'),
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    cleanups.push(async () => void child.kill('SIGKILL'));
    expect(await once(child, 'exit')).toEqual([null, 'SIGKILL']);
    const worker = await startApp(Reports);
    await until(() => ran.length > 0, 'the job has run');
    await until(async () => (await states(worker)).length === 0, 'no job is left to run');
    expect(ran).toEqual(['welcome']);
  }, 120_000);

  it('is applied by its own process, for instances that know no outbox', async () => {
    const jobs = await startApp();
    const apply = jest.spyOn(SqlScheduleOutbox.prototype, 'apply');
    const transaction = await begin(database);
    await jobs.schedule('a', { ...DAILY, transaction });
    await transaction.query('COMMIT');
    await until(() => apply.mock.calls.length === 1, 'the commit was noticed');
    await track(await begin(database), 'COMMIT', () => jobs.remove('a', { transaction: true }));
    await until(() => apply.mock.calls.length === 2, 'the tracked commit was applied');
    expect(await states(jobs)).toEqual([]);
  });

  it('is undone with its savepoint, and does not undo a later call', async () => {
    neverRelayOwnCommits();
    const jobs = await startApp();
    const transaction = await begin(database);
    for (const name of ['a', 'b']) await jobs.schedule(name, { ...DAILY, transaction });
    await transaction.query('SAVEPOINT s');
    await jobs.remove('a', { transaction });
    await transaction.query('ROLLBACK TO SAVEPOINT s');
    await transaction.query('COMMIT');
    await jobs.remove('b');
    expect(await states(jobs)).toEqual(['a scheduled']);
  });

  it('is not applied again by a process that paused after reading it', async () => {
    neverRelayOwnCommits();
    const [slow, fast] = [await startApp(), await startApp()];
    const transaction = await begin(database);
    await slow.schedule('a', { ...DAILY, transaction });
    await transaction.query('COMMIT');
    const [isPaused, resumed] = [new Gate(), new Gate()];
    const { apply } = SqlScheduleOutbox.prototype;
    jest.spyOn(SqlScheduleOutbox.prototype, 'apply').mockImplementationOnce(async function (
      this: SqlScheduleOutbox,
      writes,
    ) {
      isPaused.open();
      await resumed.opened;
      return apply.call(this, writes);
    });
    const listing = states(slow);
    await isPaused.opened;
    await fast.remove('a');
    resumed.open();
    expect([await listing, await states(fast)]).toEqual([[], []]);
  });

  it('is logged if another call has removed its job', async () => {
    const jobs = await startApp();
    await jobs.schedule('a', DAILY);
    const transaction = await begin(database);
    await jobs.pause('a', { transaction });
    await jobs.schedule('b', { ...DAILY, transaction });
    await jobs.remove('a');
    await transaction.query('COMMIT');
    expect(await states(jobs)).toEqual(['b scheduled']);
    expect(logged).toEqual([expect.stringContaining('A committed pause of the job "a" had no effect')]);
  });

  it('runs each committed job once when transactions and instances compete', async () => {
    const apps = [await startApp(Reports), await startApp(Reports)];
    const committed: string[] = [];
    const client = async (jobs: JobService, index: number): Promise<void> => {
      const transaction = await begin(database);
      for (let round = 0; round < 4; round++) {
        // the first round has more than a page of changes
        const names = Array.from({ length: round === 0 ? 30 : 2 }, (_, nth) => `${index}:${round}:${nth}`);
        await Promise.all(names.map((name) => jobs.schedule(name, { ...now(), transaction })));
        await jobs.schedule('shared', { ...DAILY, data: round, transaction });
        await transaction.query(round === 2 ? 'ROLLBACK' : 'COMMIT');
        if (round !== 2) committed.push(...names);
        await transaction.query(database.begin);
      }
    };
    await Promise.all([...apps, ...apps].map(client));
    await until(() => ran.length >= committed.length, 'all jobs have run');
    expect([ran.toSorted(), logged]).toEqual([committed.toSorted(), []]);
    expect((await apps[0]?.schedules({ prefix: 'shared' }))?.jobs).toMatchObject([{ data: 3 }]);
  });

  it('is written after the commit if the tracked transaction is on another database', async () => {
    const admin = await database.connect(url());
    await admin.query('CREATE DATABASE other');
    await admin.end();
    const otherUrl = Object.assign(new URL(url()), { pathname: '/other' }).href;
    // that database has the same table, where a change would be lost
    await (await start(database.backend(otherUrl))).schedule('foreign', DAILY);
    const jobs = await startApp();
    const elsewhere = [
      () => begin(database, otherUrl),
      ...DATABASES.filter(({ backend }) => backend !== database.backend).map((one) => () => begin(one)),
    ];
    for (const open of elsewhere) {
      await track(await open(), 'COMMIT', () => jobs.schedule('a', { ...DAILY, transaction: true }));
      expect(await states(jobs)).toEqual(['a scheduled']);
      const untracked = await open();
      await expect(jobs.remove('a', { transaction: untracked })).rejects.toThrow(
        'not stored in its database',
      );
      // the probe has not aborted it
      await untracked.query('SELECT 1');
      await jobs.remove('a');
    }
  });
});
