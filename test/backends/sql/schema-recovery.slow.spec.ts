import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService, type LockBackend } from 'nestjs-interlock';
import { LatchService } from 'nestjs-interlock/latches';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { publicPostgres } from '../../support/backends/public-postgres.js';
import { QueueService } from 'nestjs-interlock/queues';
import { SignalService } from 'nestjs-interlock/signals';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';

Logger.overrideLogger(false);

interface Database {
  readonly name: string;
  readonly start: () => Promise<PostgresServer | MariadbServer>;
  readonly backend: (url: string, options?: { create?: boolean; name?: string }) => LockBackend;
  readonly dropAll: string;
}

const DATABASES: readonly Database[] = [
  {
    name: 'PostgreSQL',
    start: () => PostgresServer.start(),
    backend: publicPostgres,
    dropAll: 'DROP SCHEMA public CASCADE; CREATE SCHEMA public',
  },
  {
    name: 'MariaDB',
    start: () => MariadbServer.start(),
    backend: mysql,
    dropAll: 'SET STATEMENT foreign_key_checks = 0 FOR CREATE OR REPLACE DATABASE locks',
  },
];

const MISSING = /the lock (tables|routines) are missing/;

const eventually = (what: string, check: () => Promise<boolean>): Promise<void> =>
  until(() => check().catch(() => false), what, 30_000, 100);

describe.each(DATABASES)('a running service on $name', ({ start, backend, dropAll }) => {
  let server: PostgresServer | MariadbServer;
  const closers: (() => unknown)[] = [];
  beforeAll(async () => {
    server = await start();
  });
  afterEach(async () => {
    for (const close of closers.splice(0).reverse()) await close();
  });
  afterAll(() => server.stop());

  async function service(ttl: number, create = true): Promise<LockService> {
    const locks = new LockService(backend(server.url, { create }), {
      prefix: 'interlock',
      ttl,
      callTimeout: '5s',
    });
    closers.push(() => locks.stop());
    await locks.start();
    return locks;
  }
  const work = (locks: LockService): Promise<boolean> =>
    locks.using('a', { ttl: '30s', wait: 0 }, () => true);

  it('recreates the dropped schema of locks and features, and notifies holders', async () => {
    const locks = await service(300);
    const [latches, queues, signals] = [
      new LatchService(locks),
      new QueueService(locks),
      new SignalService(locks),
    ];
    closers.push(
      () => queues.onApplicationShutdown(),
      () => signals.stop(),
    );
    for (const feature of [latches, queues, signals]) await feature.onModuleInit();
    const logged: string[] = [];
    locks.events$.subscribe((event) => event.type === 'backend-error' && logged.push(event.error.message));
    await work(locks);
    await queues.push('mails', 1);
    const lease = await locks.acquire('held', { ttl: '1h' });

    await server.query(dropAll);
    await expect(work(locks)).rejects.toThrow(MISSING);
    await eventually('the repair is logged', async () => logged.some((text) => text.includes('recreated')));
    await eventually('the holder is notified', async () => lease.signal.aborted);
    expect(await locks.using('held', { ttl: '30s' }, ({ fence }) => fence > lease.fence)).toBe(true);
    expect(await latches.open('import', { count: 1 })).toBe(true);
    await queues.push('mails', 2);
    expect(await queues.inspect('mails')).toMatchObject({ waiting: 1 });
    expect(await signals.broadcast('ready')).toBe(0);

    await server.query('DROP TABLE interlock_cell_v1');
    await eventually('one feature table is recreated', () => latches.open('import', { count: 1 }));
  });

  it('says how long requests are refused after a reset, and how to prevent that', async () => {
    const [creating, migrated] = [await service(20_000), await service(20_000, false)];
    await server.query(dropAll);
    const failure = String(await work(creating).catch((error: unknown) => error));
    expect(failure).toMatch(/refused for about 20 s .* earlier leases expire .* the `schema` option/);
    expect(failure).not.toContain('create: true');
    await expect(work(migrated)).rejects.toThrow('run the migration');
  });

  it('warns at startup of dropped tables, but not at a first start or a restart', async () => {
    const warningsOfStart = async (): Promise<string[]> => {
      const locks = new LockService(backend(server.url, { name: 'pushed' }), {
        prefix: 'interlock',
        callTimeout: '5s',
      });
      closers.push(() => locks.stop());
      const logged: string[] = [];
      locks.events$.subscribe((event) => event.type === 'backend-error' && logged.push(event.error.message));
      await locks.start();
      return logged;
    };
    expect(await Promise.all([1, 2, 3].map(warningsOfStart))).toEqual([[], [], []]);
    await server.query('DROP TABLE pushed_holder, pushed_waiter, pushed_lock, pushed_gone, pushed_floor');
    expect(await warningsOfStart()).toEqual([expect.stringMatching(/were dropped.* the `schema` option/)]);
    expect(await warningsOfStart()).toEqual([]);
  });

  it('creates nothing while leases may be valid or with create: false, and is down until a migration', async () => {
    const services = [await service(30_000), await service(100, false)];
    const allAre = async (expected: string): Promise<boolean> => {
      const results = await Promise.all(services.map((locks) => locks.health({ maxAge: 0, timeout: '5s' })));
      return results.every(({ status }) => status === expected);
    };
    await server.query(dropAll);
    for (let round = 0; round < 4; round++) {
      if (round > 0) await sleep(500);
      for (const locks of services) await expect(work(locks)).rejects.toThrow(MISSING);
    }
    expect(await allAre('down')).toBe(true);
    await service(30_000);
    await eventually('health recovers without traffic', () => allAre('up'));
  });
});

it('recreates a dropped PostgreSQL schema', async () => {
  await using server = await PostgresServer.start();
  const locks = new LockService(postgres(server.url, { schema: 'locks' }), {
    prefix: 'interlock',
    ttl: 300,
    callTimeout: '5s',
  });
  try {
    await locks.start();
    await server.query('DROP SCHEMA locks CASCADE');
    // A read lock calls a function, and so finds the schema missing instead of a table.
    await eventually('a lock is granted', () =>
      locks.using('a', { mode: 'shared', ttl: '30s', wait: 0 }, () => true),
    );
  } finally {
    await locks.stop();
  }
});
