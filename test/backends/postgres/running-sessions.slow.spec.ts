import { afterAll, expect, it } from '@jest/globals';
import pg from 'pg';
import type { PostgresClient } from '../../../lib/backends/postgres/postgres-client.js';
import { findRunning } from '../../../lib/backends/postgres/running-sessions.js';
import { systemClock } from '../../../lib/common/time/clock.js';
import { Pgbouncer } from '../../support/servers/pgbouncer.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';

const server = await PostgresServer.start();
const pooler = await Pgbouncer.start(server);
afterAll(() => pooler.stop().then(() => server.stop()));

async function connect(url: string): Promise<PostgresClient & AsyncDisposable> {
  const client = new pg.Client(url).on('error', () => undefined) as unknown as PostgresClient;
  await client.connect();
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.end() });
}

it.each([
  ['a direct connection', server.url],
  ['a transaction pooler', pooler.url],
])('a statement that outlives its socket is found through %s until it ends', async (_, url) => {
  await using observer = await connect(url);
  const client = await connect(url);
  const sentAtMs = systemClock.now();
  client.query('SELECT pg_sleep(600)').catch(() => undefined);
  const sleeping = `SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'`;
  await until(async () => (await server.query(sleeping)).length === 1, 'the statement runs');
  await client.end();
  const session = { id: client.processID!, sentAtMs, closedAtMs: systemClock.now() };
  const earlier = { id: -1, sentAtMs: sentAtMs - 65_000, closedAtMs: sentAtMs - 60_000 };
  expect(await findRunning(observer, systemClock, [earlier, session])).toEqual([session]);
  await server.terminate('%pg_sleep%');
  await until(async () => (await findRunning(observer, systemClock, [session])).length === 0, 'it has ended');
});

it('a user who may not list sessions finds none', async () => {
  await server.query('CREATE ROLE blind LOGIN; REVOKE SELECT ON pg_stat_activity FROM PUBLIC');
  await using observer = await connect(server.urlOf('blind'));
  expect(await findRunning(observer, systemClock, [{ id: 1, sentAtMs: 0, closedAtMs: 0 }])).toEqual([]);
});
