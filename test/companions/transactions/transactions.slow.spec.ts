import { request } from 'node:http';
import type { Socket } from 'node:net';
import { beforeAll, expect, test } from '@jest/globals';
import knex from 'knex';
import { LockService, memory, trackTransactionsOf } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { Gate } from '../../support/gate.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';
import { useProgram, useServer } from '../roll-out.js';

const server = useServer(
  () => PostgresServer.start(),
  (url) => postgres(url, { schema: 'public' }),
);
const start = useProgram('transactions/transactions-app');

// The deferred trigger stalls each COMMIT for as long as the table `stall` has a row.
beforeAll(() =>
  server.it.query(`
    CREATE TABLE stock AS SELECT 0 AS n;
    CREATE TABLE stall ();
    CREATE FUNCTION stall_commit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      WHILE EXISTS (SELECT FROM stall) LOOP PERFORM pg_sleep(0.02); END LOOP;
      RETURN NULL;
    END $$;
    CREATE CONSTRAINT TRIGGER stall AFTER UPDATE ON stock INITIALLY DEFERRED
      FOR EACH ROW EXECUTE FUNCTION stall_commit()`),
);

test.each(['interceptor', 'typeorm-transactional', 'nestjs-cls'])(
  "holdUntil: 'request' loses no update across commits, a rollback and a disconnect (%s)",
  async (way) => {
    const { it: db, locks } = server;
    await db.query('UPDATE stock SET n = 0');
    const { url } = await start(server.url);
    const post = async (outcome: string): Promise<number> => {
      const response = await fetch(`${url}/${way}/${outcome}`, { method: 'POST' });
      await response.text();
      return response.status;
    };
    expect(await post('rollback')).toBe(500);
    expect(await Promise.all(Array.from({ length: 100 }, () => post('commit')))).toEqual(
      Array(100).fill(201),
    );
    expect(await db.query('SELECT n FROM stock')).toEqual([{ n: 100 }]);

    await db.query('INSERT INTO stall DEFAULT VALUES');
    try {
      const client = request(`${url}/${way}/commit`, { method: 'POST' })
        .on('error', () => undefined)
        .end();
      await until(
        async () => (await db.query("SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'")).length > 0,
        'the commit stalls',
      );
      client.destroy();
      await expect(locks.using('stock', { wait: 300 }, () => 1)).rejects.toThrow('Could not lock');
    } finally {
      await db.query('DELETE FROM stall');
    }
    expect(await post('commit')).toBe(201);
    expect(await db.query('SELECT n FROM stock')).toEqual([{ n: 102 }]);
  },
);

test('a lock in the callback of a Knex transaction is released if the connection ends during BEGIN', async () => {
  let socket: Socket | undefined;
  const afterCreate = (client: { connection: { stream: Socket } }, done: () => void): void => {
    socket = client.connection.stream;
    done();
  };
  const db = trackTransactionsOf(
    knex({ client: 'pg', connection: server.url, pool: { min: 0, afterCreate } }),
  );
  db.on('query', ({ sql }: { sql: string }) => {
    if (sql.startsWith('BEGIN')) socket?.destroy();
  });
  const locks = new LockService(memory());
  const returned = new Gate();
  const work = async (): Promise<void> => {
    await locks.using('stock', () => undefined);
    returned.open();
  };
  try {
    await expect(db.transaction(work)).rejects.toThrow('Connection terminated');
    await returned.opened;
    await until(async () => (await locks.inspect('stock')) === null, 'the lock is released');
  } finally {
    await Promise.all([locks.stop(), db.destroy()]);
  }
});
