import { afterEach, describe, expect, it } from '@jest/globals';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { createPool, type RowDataPacket } from 'mysql2/promise';
import pg from 'pg';
import type { ScheduleStore } from '../../../lib/jobs/stored/schedule-store.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { IS_SAMPLED } from '../../support/variants.js';
import {
  creation,
  deletion,
  EVERYTHING,
  FAR_MS,
  namesOf,
  replacement,
  rowOf,
  storeOf,
} from '../support/schedule-rows.js';

const IDLE_ROWS = IS_SAMPLED ? 10_000 : 100_000;
/** For all operations of {@link useEveryOperation} together. */
const MAX_EXAMINED = IDLE_ROWS / 10;
const TABLE = 'interlock_schedule_v1';

const fixture = new BackendFixture();
afterEach(() => fixture.stopAll());

/** Looks for a rare handler and a rare state, whose names sort after those of the idle rows. */
async function useEveryOperation(store: ScheduleStore): Promise<void> {
  const rare = rowOf('z:rare', { handler: 'rare', dueMs: 1 });
  const paused = rowOf('z:paused', { state: 'paused', dueMs: undefined });
  expect(await store.write([creation(rare), creation(paused)])).toEqual([true, true]);
  expect(namesOf(await store.read([rare.name, 'missing']))).toEqual([rare.name]);
  expect(await store.due('rare', 10, 0)).toMatchObject({ rows: [rare], nextMs: undefined });
  expect(namesOf(await store.due('report', 10, 0))).toEqual([]);
  expect(namesOf(await store.overdue(['report'], 0, 10))).toEqual([rare.name]);
  const page = { ...EVERYTHING, limit: 10 };
  await store.list(page);
  await store.list({ ...page, handler: 'report', after: 'idle:5' });
  expect(namesOf(await store.list({ ...page, handler: 'rare' }))).toEqual([rare.name]);
  expect(namesOf(await store.list({ ...page, states: ['paused'] }))).toEqual([paused.name]);
  expect(namesOf(await store.list({ ...page, handler: 'report', states: ['paused'] }))).toEqual([
    paused.name,
  ]);
  expect(namesOf(await store.list({ ...page, prefix: 'z:' }))).toEqual([paused.name, rare.name]);
  const change = replacement(rare);
  expect(await store.write([change, deletion(paused)])).toEqual([true, true]);
  expect(await store.write([deletion(change.row ?? rare)])).toEqual([true]);
}

/** Servers cache a plan after a few executions. */
async function planWhileEmpty(store: ScheduleStore): Promise<void> {
  for (let round = 0; round < 7; round++) await useEveryOperation(store);
}

describe('the cost of a schedule store does not grow with its idle rows, even if it was first used empty', () => {
  it.each(['its own connections', "the application's pool"])('on PostgreSQL with %s', async (source) => {
    // Logs the buffers that each statement touches. A full scan of an index shows there, but not among the rows read.
    await using server = await PostgresServer.start(
      'shared_preload_libraries=pg_stat_statements',
      'autovacuum=off',
    );
    await server.query('CREATE EXTENSION pg_stat_statements');
    const pool = new pg.Pool({ connectionString: server.url, max: 1 });
    const target =
      source === 'its own connections'
        ? postgres(server.url, { schema: 'public', max: 1 })
        : postgres(pool, { schema: 'public' });
    try {
      const store = await storeOf((await fixture.start(target)).backend, 'app');
      await store.read([]);
      await server.query(`VACUUM ANALYZE ${TABLE}`);
      await planWhileEmpty(store);
      // Long names spread each index over more pages than the limit below.
      await pool.query(`INSERT INTO ${TABLE} (name, prefix, handler, state, version, content, due)
        SELECT 'app:idle:' || n || repeat('x', 140), 'app', 'app:report', 'active', 'v', '{}', ${FAR_MS} + n
          FROM generate_series(1, ${IDLE_ROWS}) AS n`);
      for (const statistics of ['SELECT 1', `ANALYZE ${TABLE}`]) {
        await pool.query(statistics);
        await server.query('SELECT pg_stat_statements_reset()');
        await useEveryOperation(store);
        const costly = await server.query(
          `SELECT query, shared_blks_hit FROM pg_stat_statements WHERE shared_blks_hit + shared_blks_read > 150 * calls`,
        );
        // Without our planner settings and before the first ANALYZE, a listing may sort all its matches.
        const maySort = source === "the application's pool" && statistics === 'SELECT 1';
        const unexpected = costly.filter(
          ({ query }) => !(maySort && String(query).includes('ORDER BY state')),
        );
        expect([statistics, unexpected]).toEqual([statistics, []]);
      }
    } finally {
      await fixture.stopAll();
      await pool.end();
    }
  });

  it.each(MYSQL_FLAVORS)('on $name', async ({ start }) => {
    const server = await start();
    const pool = createPool({ uri: server.url, connectionLimit: 1 });
    const examined = async (): Promise<number> => {
      const [rows] = await pool.query<RowDataPacket[]>(
        "SHOW SESSION STATUS WHERE Variable_name LIKE 'Handler_read%' OR Variable_name = 'Handler_icp_attempts'",
      );
      return rows.reduce((sum, { Value }) => sum + Number(Value), 0);
    };
    try {
      const store = await storeOf((await fixture.start(mysql(pool))).backend, 'app');
      await planWhileEmpty(store);
      const numbers = JSON.stringify(Array.from({ length: IDLE_ROWS }, (_, index) => index));
      await pool.query(`INSERT INTO ${TABLE} (name, prefix, handler, state, version, content, due)
        SELECT CONCAT('app:idle:', n), 'app', 'app:report', 'active', 'v', '{}', ${FAR_MS} + n
          FROM JSON_TABLE('${numbers}', '$[*]' COLUMNS (n INT PATH '$')) AS numbers`);
      for (const statistics of ['SELECT 1', `ANALYZE TABLE ${TABLE}`]) {
        await pool.query(statistics);
        const before = await examined();
        await useEveryOperation(store);
        expect((await examined()) - before).toBeLessThan(MAX_EXAMINED);
      }
    } finally {
      await fixture.stopAll();
      await pool.end();
      await server.stop();
    }
  });

  it('on MongoDB', async () => {
    await using server = await MongodbServer.startReplicated();
    const store = await storeOf((await fixture.start(mongodb(server.url))).backend, 'app');
    await planWhileEmpty(store);
    const fields = { version: 'v', prefix: 'app', handler: 'report', state: 'active', text: '{}' };
    await server
      .collection('interlock_schedules_1')
      .insertMany(
        Array.from({ length: IDLE_ROWS }, (_, n) => ({ _id: `app:idle:${n}`, dueMs: FAR_MS + n, ...fields })),
      );
    await server.db.command({ profile: 2 });
    await useEveryOperation(store);
    const profile = await server
      .collection<{ ns: string; keysExamined?: number; docsExamined?: number }>('system.profile')
      .find({ ns: /schedules/ })
      .toArray();
    const examined = profile.reduce(
      (sum, { keysExamined = 0, docsExamined = 0 }) => sum + keysExamined + docsExamined,
      0,
    );
    expect(examined).toBeGreaterThan(0);
    expect(examined).toBeLessThan(MAX_EXAMINED);
    await fixture.stopAll();
  });
});
