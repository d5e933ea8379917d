import { afterAll, beforeAll, expect, it } from '@jest/globals';
import pg from 'pg';
import { BY_INDEX, STEADY_PLANS } from '../../../lib/storage/sql/postgres/planner-settings.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';

/** Needs a sort, which is disabled, so its estimated cost is huge. */
const SORTED = 'SELECT g FROM generate_series(1, 10) AS g ORDER BY g DESC';

let server: PostgresServer;
let client: pg.Client;
beforeAll(async () => {
  server = await PostgresServer.start();
  client = new pg.Client({ connectionString: server.url });
  await client.connect();
});
afterAll(async () => {
  await client.end();
  await server.stop();
});

const planOf = async (sql: string): Promise<string> => {
  const { rows } = await client.query<Record<string, string>>(`EXPLAIN ${sql}`);
  return rows.map((row) => row['QUERY PLAN']).join('\n');
};

it('lock connections disable JIT compilation, which would dominate execution time', async () => {
  await client.query('SET enable_sort = off');
  const { rows } = await client.query<{ able: boolean }>('SELECT pg_jit_available() AS able');
  // Only meaningful on a server with JIT.
  if (rows[0]?.able) expect(await planOf(SORTED)).toContain('JIT:');
  await client.query(STEADY_PLANS);
  expect(await planOf(SORTED)).not.toContain('JIT:');
});

it('lock connections disable sorts in favor of index order', async () => {
  await client.query('RESET ALL');
  await client.query(STEADY_PLANS);
  expect((await client.query('SHOW enable_sort')).rows).toEqual([{ enable_sort: 'off' }]);
});

it('lock functions disable sorts and JIT regardless of session settings', async () => {
  await client.query('RESET ALL');
  await client.query(`CREATE FUNCTION says() RETURNS text LANGUAGE plpgsql ${BY_INDEX} AS $$
    BEGIN RETURN current_setting('enable_sort') || ' ' || current_setting('jit'); END $$`);
  expect((await client.query<{ says: string }>('SELECT says()')).rows).toEqual([{ says: 'off off' }]);
});
