/** Canary tests: they fail when a pg release changes an undocumented member that the backend uses. */
import { afterAll, afterEach, beforeEach, expect, it } from '@jest/globals';
import pg from 'pg';
import {
  acceptsCustomQueries,
  clientLike,
  destroyClient,
  isClient,
  isEnding,
  noQueryTimeout,
  poolLike,
  PreparedQuery,
  requestConnection,
  resolveParameters,
  setIdleTimeout,
  streamsOf,
} from '../../../lib/backends/postgres/driver-internals.js';
import type { PostgresClient } from '../../../lib/backends/postgres/postgres-client.js';
import { trackedClientClass } from '../../../lib/backends/postgres/own-pool.js';
import { systemClock } from '../../../lib/common/time/clock.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';

const server = await PostgresServer.start();
let pool: pg.Pool;
beforeEach(() => {
  pool = new pg.Pool({ connectionString: server.url, password: 'secret', idleTimeoutMillis: 0 });
});
afterEach(() => pool.end());
afterAll(() => server.stop());

it('a client exposes its parsed connection parameters', async () => {
  const parameters = await resolveParameters({ connectionString: 'postgres://ann:secret@127.0.0.1:1/shop' });
  expect(parameters).toMatchObject({ user: 'ann', password: 'secret', port: 1, database: 'shop' });
  expect([isClient(new pg.Client()), isClient(pool)]).toEqual([true, false]);
});

it('a pool exposes its client class, and a client its process ID and socket', async () => {
  const client = clientLike(pool)!;
  client.on('error', () => undefined);
  await client.connect();
  expect((await client.query('SELECT pg_backend_pid() AS id')).rows).toEqual([{ id: client.processID }]);
  destroyClient(client);
  expect(streamsOf([client]).map(({ destroyed }) => destroyed)).toEqual([true]);
});

it('a pool can be cloned with its hidden password', async () => {
  const clients = new Set<PostgresClient>();
  const clone = poolLike(pool, (Client) => trackedClientClass(Client, clients, systemClock, 60_000), {})!;
  (await clone.connect()).release();
  expect([clients.size, Reflect.get(clone.options, 'password')]).toEqual([1, 'secret']);
  await clone.end();
});

it('a pool reveals that it is ending', async () => {
  const other = new pg.Pool();
  expect(isEnding(other)).toBe(false);
  const ended = other.end();
  expect(isEnding(other)).toBe(true);
  await ended;
});

it('a request can be withdrawn from the queue of a full pool', async () => {
  pool.options.max = 1;
  const only = await pool.connect();
  const [withdrawn, kept] = [requestConnection(pool), requestConnection(pool)];
  withdrawn.withdraw();
  expect(pool.waitingCount).toBe(1);
  only.release();
  (await kept.connecting).release();
});

it("a query can opt out of its connection's timeout", async () => {
  const client = new pg.Client({ connectionString: server.url, query_timeout: 1 });
  await client.connect();
  const query = { text: 'SELECT pg_sleep(0.05)', query_timeout: noQueryTimeout(client) };
  expect((await client.query(query).finally(() => client.end())).rowCount).toBe(1);
});

it('a pool reads its idle timeout on each release', async () => {
  await pool.query('SELECT 1');
  setIdleTimeout(pool, () => 1);
  await pool.query('SELECT 1');
  await until(() => pool.totalCount === 0, 'the idle connection to close');
});

it('a client runs a custom query and remembers that it is prepared', async () => {
  const client = await pool.connect();
  const run = (target: object, value: string): Promise<unknown> =>
    new Promise((resolve) => {
      if (!acceptsCustomQueries(target)) throw new Error('Custom queries are unsupported.');
      target.query(
        new PreparedQuery('echo', 'SELECT $1::text', [value], 5_000, (error, rows) => resolve(error ?? rows)),
      );
    });
  try {
    expect([await run(client, 'a'), await run(client, 'b')]).toEqual([['a'], ['b']]);
  } finally {
    client.release();
  }
});
