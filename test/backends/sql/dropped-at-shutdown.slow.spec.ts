import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { LockModule, LockService, type LockEvent } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';

const DATABASES = [
  {
    database: 'PostgreSQL',
    start: () => PostgresServer.start(),
    supply: (url: string, name: string) => {
      const pool = new pg.Pool({ connectionString: url });
      return { backend: postgres(pool, { name }), end: () => pool.end() };
    },
  },
  {
    database: 'MariaDB',
    start: () => MariadbServer.start(),
    supply: (url: string, name: string) => {
      const pool = createPool(url);
      return { backend: mysql(pool, { name }), end: () => pool.end() };
    },
  },
];

describe.each(DATABASES)('a shutdown without the lock table on $database', ({ start, supply }) => {
  let server: PostgresServer | MariadbServer;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server.stop());

  /** Starts an application that holds a lock and ends its pool in `hook`, and then renames the lock table. */
  async function startAndHideTable(hook: string) {
    const name = hook.toLowerCase();
    const { backend, end } = supply(server.url, name);
    const app = await NestFactory.createApplicationContext(
      {
        module: class AppModule {},
        imports: [LockModule.forRoot({ backend, callTimeout: '3s', shutdownTimeout: '20s' })],
        providers: [{ provide: 'pool', useValue: { [hook]: end } }],
      },
      { logger: false, abortOnError: false },
    );
    const locks = app.get(LockService);
    await locks.acquire('seat');
    const events: LockEvent['type'][] = [];
    locks.events$.subscribe(({ type }) => events.push(type));
    await server.query(`ALTER TABLE ${name}_lock RENAME TO ${name}_hidden`);
    return {
      app,
      events,
      restoreTable: () => server.query(`ALTER TABLE ${name}_hidden RENAME TO ${name}_lock`),
    };
  }

  it.each(['onModuleDestroy', 'beforeApplicationShutdown'])(
    'reports the release without retrying it, if the pool is ended in %s',
    async (hook) => {
      const { app, events } = await startAndHideTable(hook);
      await app.close();
      expect(events).toContain('release-failed');
      expect(events).not.toContain('cleanup-owed');
    },
  );

  it('releases the lock when the table is back, if the pool is ended in onApplicationShutdown', async () => {
    const { app, events, restoreTable } = await startAndHideTable('onApplicationShutdown');
    const closed = app.close();
    await until(() => events.includes('cleanup-owed'), 'a retry of the release');
    await restoreTable();
    await closed;
    expect(events).toContain('cleanup-paid');
    expect(events).not.toContain('cleanups-left');
  });
});
