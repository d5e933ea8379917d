/**
 * Uses clients that no provider shows at startup. Prints whether each keeps a lock until the commit, and the log lines
 * about tracking. Each client has classes of its own, because a class is wrapped only once.
 */
import 'reflect-metadata';
import { createRequire } from 'node:module';
import { Injectable, Scope } from '@nestjs/common';
import { LazyModuleLoader, NestFactory } from '@nestjs/core';
import pg from 'pg';
import { LockModule, LockService, memory, trackTransactionsOf } from '../../../lib/index.js';
import { load } from './orm-table/client.js';

type KyselyModule = typeof import('kysely');
type DrizzleModule = typeof import('drizzle-orm/node-postgres');

const [url = '', format = ''] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString: url });
const kyselyOf = ({ Kysely, PostgresDialect }: KyselyModule) =>
  new Kysely({ dialect: new PostgresDialect({ pool }) });

const lines: string[] = [];
const keep = (line: unknown): void => void (/transaction/.test(String(line)) && lines.push(String(line)));

async function start(...providers: (new () => object)[]) {
  const imports = [LockModule.forRoot({ backend: memory() })];
  const logger = { log: keep, warn: keep, error: keep };
  const app = await NestFactory.createApplicationContext(
    { module: class App {}, imports, providers },
    { logger },
  );
  const locks = app.get(LockService);
  const isKept = async (): Promise<boolean> => {
    await locks.using('stock', () => undefined);
    return (await locks.inspect('stock')) !== null;
  };
  return { app, isKept };
}

async function withCommonJs(): Promise<Record<string, boolean>> {
  const require = createRequire(import.meta.url);
  const { drizzle } = require('drizzle-orm/node-postgres') as DrizzleModule;
  const kysely = require('kysely') as KyselyModule;
  const { knex } = require('knex') as typeof import('knex').default;
  const { isKept } = await start();
  return {
    Drizzle: await drizzle(url).transaction(isKept),
    Kysely: await kyselyOf(kysely).transaction().execute(isKept),
    Knex: await knex({ client: 'pg', connection: url }).transaction(isKept),
  };
}

async function withEsModules(): Promise<Record<string, boolean>> {
  const kysely = await load<KyselyModule>('kysely');
  @Injectable({ scope: Scope.REQUEST })
  class Tenant {
    readonly db = kyselyOf(kysely);
  }
  const { app, isKept } = await start(Tenant);
  await pool.query('BEGIN; COMMIT');

  const db = (await load<DrizzleModule>('drizzle-orm/node-postgres')).drizzle(url);
  const constant = (await db.transaction(isKept)) || (await db.transaction(isKept));
  const proxy = trackTransactionsOf(new Proxy(db, {}));

  const useValue = kyselyOf(await load('kysely-0.27'));
  await app
    .get(LazyModuleLoader)
    .load(() => ({ module: class Reports {}, providers: [{ provide: 'db', useValue }] }));
  return {
    constant,
    proxy: await proxy.transaction(isKept),
    lazyModule: await useValue.transaction().execute(isKept),
    requestScoped: await (await app.resolve(Tenant)).db.transaction().execute(isKept),
  };
}

const kept = await (format === 'commonjs' ? withCommonJs() : withEsModules());
process.stdout.write(JSON.stringify({ kept, lines }), () => process.exit());
