/** Blocks the tables of one feature at a time, as a VACUUM FULL or an ALTER TABLE does, while that feature is in use. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { JobService, LeaderService, LockModule, LockService, type LockBackend } from 'nestjs-interlock';
import { CounterService, LatchModule } from 'nestjs-interlock/latches';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { SignalModule, SignalService } from 'nestjs-interlock/signals';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { times } from '../../support/backends/batches.js';
import {
  MARIADB_DATABASE,
  POSTGRES,
  SQL_DATABASES,
  type SqlConnection,
} from '../../support/backends/sql-databases.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { Pgbouncer } from '../../support/servers/pgbouncer.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';
import { IS_SAMPLED, variants } from '../../support/variants.js';

const POOL_SIZE = 10;
/** More queues, or other names, than the pool has connections. */
const NAMES = 12;
const ROUND_MS = 250;
/** Longer than the TTLs. A sampled run ends before the response timeout, at which sessions would be abandoned. */
const ROUNDS = IS_SAMPLED ? 18 : 28;
const TTL = '4s';
/** The limit of a statement is a second, but a procedure may wait for several tables. */
const MAX_WAIT_S = 3;
const LIMIT_MS = 120_000;

const ADMIN = {
  postgres: {
    tables: "SELECT tablename AS name FROM pg_tables WHERE schemaname = 'public'",
    // In a deadlock, the application's statement must be the one that fails.
    block: (tables: string[]) => `BEGIN; SET LOCAL deadlock_timeout = '1min'; LOCK ${tables.join(', ')}`,
    unblock: 'ROLLBACK',
    waits: `SELECT extract(epoch FROM now() - query_start) AS seconds FROM pg_stat_activity WHERE wait_event_type = 'Lock'`,
  },
  mysql: {
    tables: 'SELECT table_name AS name FROM information_schema.tables WHERE table_schema = DATABASE()',
    block: (tables: string[]) => `LOCK TABLES ${tables.map((table) => `${table} WRITE`).join(', ')}`,
    unblock: 'UNLOCK TABLES',
    waits: "SELECT time AS seconds FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'",
  },
};

interface Feature {
  readonly name: string;
  readonly tables: RegExp;
  use(app: TestingModule, name: string): Promise<unknown>;
}

const useQueue: Feature['use'] = async (app, name) => {
  const queues = app.get(QueueService);
  await Promise.all([queues.push(name, 1), queues.take(`empty-${name}`)]);
};

const FEATURES: readonly Feature[] = [
  { name: 'the outbox', tables: /_queue_outbox_/, use: useQueue },
  { name: 'queues', tables: /_queue/, use: useQueue },
  { name: 'signals', tables: /_signal_/, use: (app, name) => app.get(SignalService).broadcast(name) },
  { name: 'counters', tables: /_cell_/, use: (app, name) => app.get(CounterService).add(name) },
  { name: 'job records', tables: /_jobs$/, use: (app) => app.get(JobService).list() },
  {
    name: 'stored jobs',
    tables: /_schedule_/,
    use: (app, name) => app.get(JobService).schedule(name, { handler: 'remind', at: Date.now() + 3_600_000 }),
  },
  { name: 'holder reports', tables: /_report_/, use: (app) => app.get(LockService).contention() },
];

const SETUPS = [
  ...SQL_DATABASES.flatMap((database) => [
    { database, through: 'a supplied pool', isSupplied: true, isPooled: false },
    ...(IS_SAMPLED ? [] : [{ database, through: 'its own pool', isSupplied: false, isPooled: false }]),
  ]),
  ...(IS_SAMPLED ? [] : [{ database: POSTGRES, through: 'PgBouncer', isSupplied: false, isPooled: true }]),
];

describe.each(SETUPS)('on $database.name through $through', ({ database, isSupplied, isPooled }) => {
  const sql = ADMIN[database.kind];
  const cleanups: (() => Promise<void>)[] = [];
  let url: string;
  let app: TestingModule;
  let blocker: SqlConnection;
  let observer: SqlConnection;

  function connect(): LockBackend {
    if (!isSupplied) return database.backend(url, POOL_SIZE);
    const { backend, end } = database.onUserPool(url, POOL_SIZE);
    cleanups.push(end);
    return backend;
  }

  async function start(): Promise<TestingModule> {
    const locks = LockModule.forRoot({
      backend: connect(),
      prefix: 'interlock',
      startTimeout: '1m',
      leadership: { ttl: TTL },
    });
    const imports = [locks, QueueModule.forRoot(), SignalModule.forRoot(), LatchModule.forRoot()];
    const started = await Test.createTestingModule({ imports }).compile();
    cleanups.push(() => started.close());
    return started.init();
  }

  async function block(pattern: RegExp): Promise<AsyncDisposable> {
    const tables = (await observer.rows(sql.tables)).map(({ name }) => String(name));
    await blocker.rows(sql.block(tables.filter((name) => pattern.test(name))));
    return { [Symbol.asyncDispose]: async () => void (await blocker.rows(sql.unblock)) };
  }

  const waits = async (): Promise<number[]> =>
    (await observer.rows(sql.waits)).map(({ seconds }) => Number(seconds));

  beforeAll(async () => {
    const { server } = await database.open();
    cleanups.push(() => server.stop());
    const bouncer =
      isPooled && server instanceof PostgresServer ? await Pgbouncer.start(server, 20) : undefined;
    if (bouncer) cleanups.push(() => bouncer.stop());
    url = (bouncer ?? server).url;
    [blocker, observer] = [await database.connect(server.url), await database.connect(server.url)];
    cleanups.push(
      () => blocker.end(),
      () => observer.end(),
    );
    app = await start();
  }, LIMIT_MS);
  afterAll(async () => {
    for (const cleanUp of cleanups.reverse()) await cleanUp();
  }, LIMIT_MS);

  it.each(variants(FEATURES))(
    'locks, renewals and leadership go on while the tables of $name are blocked',
    async ({ tables, use }) => {
      const [locks, leaders] = [app.get(LockService), app.get(LeaderService)];
      const succeeds = (name: string): Promise<boolean> =>
        use(app, name).then(
          () => true,
          () => false,
        );
      await until(() => succeeds('before'), 'the feature to work');
      await leaders.waitForLeadership();
      const term = leaders.assertLeader().signal;
      await using held = await locks.acquire('held', { ttl: TTL });
      const calls: Promise<boolean>[] = [];
      const seen: number[] = [];
      {
        await using _ = await block(tables);
        for (let round = 0; round < ROUNDS; round++) {
          calls.push(...times(NAMES, (nth) => succeeds(`name-${nth}`)));
          await sleep(ROUND_MS);
          await locks.using(`free:${round}`, { wait: 0 }, () => undefined);
          seen.push(...(await waits()));
        }
      }
      expect(seen).not.toEqual([]);
      checkTiming(() => {
        expect([held.signal.aborted, term.aborted]).toEqual([false, false]);
        expect(Math.max(...seen)).toBeLessThanOrEqual(MAX_WAIT_S);
      });
      await Promise.all(calls);
      await until(() => succeeds('after'), 'the feature to recover');
    },
    LIMIT_MS,
  );

  it(
    'an instance starts with the current routines once a blocked table is free',
    async () => {
      let starting: Promise<TestingModule>;
      {
        await using _ = await block(/_queue_outbox_/);
        starting = start();
        starting.catch(() => undefined);
        await until(async () => (await waits()).length > 0, 'a blocked statement');
        await sleep(IS_SAMPLED ? 1_500 : 4_000);
      }
      // Only the outdated routines would refuse this.
      expect(await (await starting).get(QueueService).deleteDead('mail', 'unknown')).toBe(false);
    },
    LIMIT_MS,
  );
});

it(
  'a feature creates its tables once a backup has ended',
  async () => {
    await using server = await MariadbServer.start();
    const compile = (...features: DynamicModule[]): Promise<TestingModule> => {
      const backend = MARIADB_DATABASE.backend(server.url, POOL_SIZE);
      const locks = LockModule.forRoot({ backend, prefix: 'interlock', startTimeout: '1m' });
      return Test.createTestingModule({ imports: [locks, ...features] }).compile();
    };
    await (await (await compile()).init()).close();
    const backup = await MARIADB_DATABASE.connect(server.url);
    for (const stage of ['START', 'BLOCK_DDL']) await backup.rows(`BACKUP STAGE ${stage}`);
    const attempts = new Set<unknown>();
    const hasRetried = async (): Promise<boolean> => {
      const blocked =
        "SELECT query_id FROM information_schema.processlist WHERE info LIKE 'CREATE TABLE%cell_v1%'";
      for (const row of await backup.rows(blocked)) attempts.add(row['query_id']);
      return attempts.size > 1;
    };
    const app = await compile(LatchModule.forRoot());
    await Promise.all([app.init(), until(hasRetried, 'a second attempt').finally(() => backup.end())]);
    expect(Number(await app.get(CounterService).add('sold'))).toBe(1);
    await app.close();
  },
  LIMIT_MS,
);
