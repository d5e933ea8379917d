import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { LockModule, LockService, type LockBackend, type LockEvent } from 'nestjs-interlock';
import { LatchModule, LatchService } from 'nestjs-interlock/latches';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { faulty } from 'nestjs-interlock/testing';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';

interface Pool {
  query(sql: string): Promise<unknown>;
  end(): Promise<void>;
}

const DATABASES = [
  {
    name: 'PostgreSQL',
    start: () => PostgresServer.start(),
    poolTo: (connectionString: string): Pool =>
      new pg.Pool({ connectionString }).on('error', () => undefined),
    backendOf: (pool: Pool) => postgres(pool as pg.Pool, { schema: 'public' }),
    force: 'WITH (FORCE)',
  },
  {
    name: 'MariaDB',
    start: () => MariadbServer.start(),
    poolTo: (url: string): Pool => createPool(url),
    backendOf: (pool: Pool) => mysql(pool as ReturnType<typeof createPool>),
    force: '',
  },
];

const HIDE_TABLE = 'ALTER TABLE interlock_lock RENAME TO hidden';
const RESTORE_TABLE = 'ALTER TABLE hidden RENAME TO interlock_lock';

/** Starts an application with these lifecycle hooks, which holds a lock. */
async function startHolder(backend: LockBackend, hooks: object) {
  const app = await NestFactory.createApplicationContext(
    {
      module: class AppModule {},
      imports: [
        LockModule.forRoot({ backend, prefix: 'interlock', callTimeout: '3s', shutdownTimeout: '20s' }),
        LatchModule.forRoot(),
      ],
      providers: [{ provide: 'hooks', useValue: hooks }],
    },
    { logger: false, abortOnError: false },
  );
  const locks = app.get(LockService);
  await locks.acquire('seat');
  const events: LockEvent['type'][] = [];
  locks.events$.subscribe(({ type }) => events.push(type));
  return { app, events };
}

async function closesWithoutRetry({ app, events }: Awaited<ReturnType<typeof startHolder>>): Promise<void> {
  await app.close();
  expect(events).toContain('release-failed');
  expect(events).not.toContain('cleanup-owed');
}

describe.each(DATABASES)(
  'a shutdown with a supplied pool of $name',
  ({ start, poolTo, backendOf, force }) => {
    let server: PostgresServer | MariadbServer;
    let databases = 0;
    let url: string;
    let pool: Pool;
    const end = (): Promise<void> => pool.end();

    beforeAll(async () => {
      server = await start();
    });
    beforeEach(async () => {
      await server.query(`CREATE DATABASE shop${++databases}`);
      url = server.url.replace(/\w+$/, `shop${databases}`);
      pool = poolTo(url);
    });
    afterAll(() => server.stop());

    describe('that has ended in an early hook', () => {
      it.each(['onModuleDestroy', 'beforeApplicationShutdown'])(
        'reports a missing table without a retry: %s',
        async (hook) => {
          const holder = await startHolder(backendOf(pool), { [hook]: end });
          await pool.query(HIDE_TABLE);
          await closesWithoutRetry(holder);
        },
      );

      it('reports a dropped database without a retry, also through a wrapper of the backend', async () => {
        const holder = await startHolder(faulty(backendOf(pool)), { onModuleDestroy: end });
        await server.query(`DROP DATABASE shop${databases} ${force}`);
        await closesWithoutRetry(holder);
      });

      it.each(['beforeApplicationShutdown', 'onApplicationShutdown'])(
        'does not retry the request of another feature in %s',
        async (hook) => {
          let failure: unknown;
          const countDown = (): Promise<unknown> =>
            latches.countDown('import').catch((error: unknown) => (failure = error));
          const { app } = await startHolder(backendOf(pool), { onModuleDestroy: end, [hook]: countDown });
          const latches = app.get(LatchService);
          await pool.query('DROP TABLE interlock_cell_v1');
          await app.close();
          expect(failure).toMatchObject({ cause: { code: 'SQL_TABLES_MISSING', isFinal: true } });
        },
      );

      it('leaves the retries to the next application that uses the backend with a new pool', async () => {
        const current = new Proxy(pool, { get: (_, key) => Reflect.get(pool, key) as unknown });
        const backend = backendOf(current);
        await (await startHolder(backend, { onModuleDestroy: end })).app.close();
        pool = poolTo(url);
        const locks = new LockService(backend, { prefix: 'interlock', callTimeout: '3s' });
        await locks.start();
        await pool.query(HIDE_TABLE);
        const failure = await locks.inspect('seat').catch((error: Error) => error.cause);
        await locks.stop();
        await end();
        expect(failure).toMatchObject({ code: 'SQL_TABLES_MISSING' });
        expect(failure).not.toHaveProperty('isFinal');
      });
    });

    it('needs no trait that prevents a clone', async () => {
      const { traits } = backendOf(pool);
      await end();
      expect(structuredClone(traits).name).toBe(traits.name);
    });

    it('that ends in onApplicationShutdown releases the lock when its table is back', async () => {
      const { app, events } = await startHolder(backendOf(pool), { onApplicationShutdown: end });
      await pool.query(HIDE_TABLE);
      const closed = app.close();
      await until(() => events.includes('cleanup-owed'), 'a retry of the release');
      const other = poolTo(url);
      await other.query(RESTORE_TABLE);
      await Promise.all([other.end(), closed]);
      expect(events).toContain('cleanup-paid');
      expect(events).not.toContain('cleanups-left');
    });
  },
);

it('a shutdown releases its lock on MariaDB, although the facade of its pool has stopped working', async () => {
  const server = await MariadbServer.start();
  try {
    const pool = createPool(server.url);
    const facade = Proxy.revocable(pool, {});
    const onModuleDestroy = (): Promise<void> => pool.end().then(facade.revoke);
    const { app, events } = await startHolder(mysql(facade.proxy), { onModuleDestroy });
    await app.close();
    expect(events).toEqual(['lost']);
  } finally {
    await server.stop();
  }
});
