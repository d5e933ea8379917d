import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Injectable, Logger, type Provider } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { createConnection } from 'mysql2/promise';
import pg from 'pg';
import { LockModule, LockService, memory, type LockBackend } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { AS_MYSQL } from '../support/servers/mysql-by-url.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';

const apps: TestingModule[] = [];
let postgresServer: PostgresServer;
let mariadbServer: MariadbServer;

beforeAll(async () => {
  [postgresServer, mariadbServer] = await Promise.all([
    PostgresServer.start(),
    MariadbServer.start(...AS_MYSQL),
  ]);
});
afterAll(() => Promise.all([postgresServer.stop(), mariadbServer.stop()]));
afterEach(async () => {
  for (const app of apps.splice(0)) await app.close();
  jest.restoreAllMocks();
});

async function start(backend: LockBackend, providers: Provider[] = [], callTimeout = 5_000) {
  const imports = [LockModule.forRoot({ backend, prefix: 'interlock', callTimeout }), QueueModule.forRoot()];
  const app = await Test.createTestingModule({ imports, providers }).compile();
  apps.push(app);
  await app.init();
  return { queues: app.get(QueueService), locks: app.get(LockService) };
}

it('reports a consumer that lacks a privilege, until it is granted', async () => {
  const warn = jest.spyOn(Logger.prototype, 'warn');
  let runs = 0;
  @Injectable()
  class Worker {
    @Consumes('mail') run(): void {
      runs++;
    }
  }
  await (await start(postgres(postgresServer.url, { schema: 'public' }))).queues.push('mail', 1);
  for (const statement of [
    'CREATE ROLE worker LOGIN',
    'GRANT ALL ON ALL TABLES IN SCHEMA public TO worker',
    'GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO worker',
    'REVOKE UPDATE ON interlock_queue_message_v1 FROM worker',
  ])
    await postgresServer.query(statement);
  const { locks } = await start(
    postgres(postgresServer.urlOf('worker'), { schema: 'public' }),
    [Worker],
    1_000,
  );
  const health = () => locks.health({ maxAge: 0, timeout: '10s' });
  await until(() => /queue mail.*permission denied/.test(warn.mock.calls.join('\n')), 'a warning', 20_000);
  expect((await health()).status).toBe('degraded');
  await postgresServer.query('GRANT UPDATE ON interlock_queue_message_v1 TO worker');
  await until(() => runs === 1, 'the handler runs');
  expect((await health()).status).toBe('up');
});

describe('a push in a transaction', () => {
  it.each([
    {
      name: 'pg',
      backend: () => postgres(postgresServer.url, { schema: 'public' }),
      connect: async () => {
        const client = new pg.Client(postgresServer.url);
        await client.connect();
        return client;
      },
    },
    {
      name: 'mysql2',
      backend: () => mysql(mariadbServer.url),
      connect: () => createConnection(mariadbServer.url),
    },
  ])('of $name is delivered only if it commits, and blocks no other client', async ({ backend, connect }) => {
    const { queues } = await start(backend());
    const transaction = await connect();
    const sql: { query(text: string): Promise<unknown> } = transaction;
    try {
      await sql.query('BEGIN');
      await queues.push('q', 'rolled back', { transaction });
      await sql.query('ROLLBACK');
      await sql.query('BEGIN');
      const { id } = await queues.push('q', 1, { transaction, key: 'a' });
      await queues.pushAll('q', [{ data: 2, key: 'a' }], { transaction });
      await queues.push('q', 'outside');
      expect([await queues.pop('q'), await queues.pop('q')]).toMatchObject([{ data: 'outside' }, null]);
      await sql.query('COMMIT');
      expect(await queues.pop('q', { wait: '20s' })).toEqual({ id, data: 1, key: 'a' });
      expect([await queues.pop('q'), await queues.pop('q')]).toMatchObject([{ data: 2 }, null]);
      await expect(queues.push('q', 1, { transaction: {} as never })).rejects.toThrow('no query method');
    } finally {
      await transaction.end();
    }
  });

  it('is refused on a backend without SQL', async () => {
    const { queues } = await start(memory());
    await expect(queues.push('q', 1, { transaction: new pg.Client() })).rejects.toThrow(
      'PostgreSQL or MySQL',
    );
  });
});
