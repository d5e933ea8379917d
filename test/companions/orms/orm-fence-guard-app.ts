/** Writes through each ORM under a held lease and then under a stale one, and prints which write was stored. */
import 'reflect-metadata';
import { Logger } from '@nestjs/common';
import { sql as drizzleSql } from 'drizzle-orm';
import { mysqlTable, text as mysqlText } from 'drizzle-orm/mysql-core';
import { drizzle as drizzleMysql } from 'drizzle-orm/mysql2';
import { drizzle as drizzlePostgres } from 'drizzle-orm/node-postgres';
import { pgTable, text as postgresText } from 'drizzle-orm/pg-core';
import { CamelCasePlugin, Kysely, MysqlDialect, PostgresDialect, sql as kyselySql } from 'kysely';
import { createPool } from 'mysql2';
import pg from 'pg';
import { DataSource, EntitySchema } from 'typeorm';
import { fenceGuard as mysqlGuard, mysql } from '../../../lib/backends/mysql/index.js';
import { fenceGuard as postgresGuard, postgres } from '../../../lib/backends/postgres/index.js';
import { LockService } from '../../../lib/index.js';

type Writer = (state: string, guard: string) => Promise<unknown>;

const url = process.argv[2] ?? '';
/** The columns of the lock tables, and other words that a guard could contain. */
const COLLIDING = ['key', 'fence', 'owner', 'lingers', 'lease_until', 'held', 'ascii', 'ascii_bin'];

function columns<T>(column: (name: string) => T, properties = COLLIDING) {
  return {
    state: column('state'),
    ...Object.fromEntries(properties.map((name) => [name, column(`my_${name}`)])),
  };
}

function onPostgres() {
  const pool = new pg.Pool({ connectionString: url });
  const orders = pgTable(
    'orders',
    columns((name) => postgresText(name)),
  );
  const drizzle: Writer = (state, guard) =>
    drizzlePostgres(pool).update(orders).set({ state }).where(drizzleSql.raw(guard));
  return {
    type: 'postgres' as const,
    backend: postgres(url, { schema: 'public' }),
    guardOf: (lease: Parameters<typeof postgresGuard>[0]) => postgresGuard(lease, { schema: 'public' }),
    drizzle,
    dialect: new PostgresDialect({ pool }),
  };
}

function onMysql() {
  const pool = createPool(url);
  const orders = mysqlTable(
    'orders',
    columns((name) => mysqlText(name)),
  );
  const drizzle: Writer = (state, guard) =>
    drizzleMysql(pool).update(orders).set({ state }).where(drizzleSql.raw(guard));
  return {
    type: 'mariadb' as const,
    backend: mysql(url),
    guardOf: mysqlGuard,
    drizzle,
    dialect: new MysqlDialect({ pool }),
  };
}

function entity(name: string, properties: string[]) {
  return new EntitySchema({
    name,
    tableName: 'orders',
    columns: columns((column) => ({ name: column, type: String, primary: column === 'state' }), properties),
  });
}

Logger.overrideLogger(false);
const { type, backend, guardOf, drizzle, dialect } = url.startsWith('postgres') ? onPostgres() : onMysql();
const locks = new LockService(backend, { prefix: 'interlock', callTimeout: '20s' });
const entities = [entity('all', COLLIDING), entity('fenced', ['fence'])];
const source = await new DataSource({ type, url, entities }).initialize();
const kysely = new Kysely<{ orders: { state: string } }>({ dialect, plugins: [new CamelCasePlugin()] });
const typeorm =
  (name: string): Writer =>
  (state, guard) =>
    source.createQueryBuilder().update(name).set({ state }).where(guard).execute();
const writers: Record<string, Writer> = {
  TypeORM: typeorm('all'),
  'TypeORM with a fence property only': typeorm('fenced'),
  Drizzle: drizzle,
  Kysely: (state, guard) =>
    kysely.updateTable('orders').set({ state }).where(kyselySql.raw<boolean>(guard)).execute(),
};

await source.query(
  `CREATE TABLE orders (state text, ${COLLIDING.map((name) => `my_${name} bigint`).join(', ')})`,
);
await source.query(`INSERT INTO orders (state) VALUES ('new')`);
const results = [];
for (const mode of ['exclusive', 'shared'] as const) {
  for (const [writer, write] of Object.entries(writers)) {
    const lease = await locks.acquire('order:1', { mode });
    await source.query(`UPDATE orders SET state = 'new', my_fence = ${lease.fence}`);
    await write('by the holder', guardOf(lease));
    await locks.forceRelease('order:1');
    await locks.using('order:1', { mode }, () => write('by a stale holder', guardOf(lease)));
    const [row] = await source.query<[{ state: string }]>('SELECT state FROM orders');
    results.push({ mode, writer, stored: row.state });
  }
}
process.stdout.write(JSON.stringify(results));
await Promise.all([locks.stop(), source.destroy(), kysely.destroy()]);
