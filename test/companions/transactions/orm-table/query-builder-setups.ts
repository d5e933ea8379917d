/** Drizzle, Knex and Kysely. */
import { createRequire } from 'node:module';
import { Injectable } from '@nestjs/common';
import type { NodePgDatabase } from 'drizzle-orm/node-postgres';
import type { Knex } from 'knex';
import type { Kysely, KyselyConfig } from 'kysely';
import { createPool } from 'mysql2';
import { load, type Client, type Row, type Setup, type Tx } from './client.js';
import { isPostgres, postgresPool, sqlTx, url } from './database.js';

export type Drizzle = Pick<NodePgDatabase, 'execute' | 'transaction'>;

/** Each driver has its own shape of result. */
function rowsOf(result: unknown): Row[] {
  if (!isPostgres) return (result as Row[][])[0]!;
  return Array.isArray(result) ? (result as Row[]) : (result as { rows: Row[] }).rows;
}

export function drizzleTx(tx: Drizzle): Tx {
  return {
    ...sqlTx(async (sql) => rowsOf(await tx.execute(sql))),
    object: tx,
    savepoint: (work) => tx.transaction((nested) => work(drizzleTx(nested))),
  };
}

export async function connectDrizzle(name: string, driver = isPostgres ? 'node-postgres' : 'mysql2') {
  const { drizzle: connect } = await load<{ drizzle(config: object): Drizzle }>(`${name}/${driver}`);
  if (driver === 'postgres-js') return connect({ connection: url });
  return connect({ client: isPostgres ? postgresPool() : createPool(url) });
}

/** A wrapper service that connects in its own `onModuleInit`, which follows that of `LockModule`. */
export function drizzle(name: string, driver?: string): Setup {
  @Injectable()
  class DatabaseService {
    db!: Drizzle;

    async onModuleInit(): Promise<void> {
      this.db = await connectDrizzle(name, driver);
    }
  }
  return {
    module: { providers: [DatabaseService] },
    client: (app) => ({
      transaction: (work, isolation) =>
        app
          .get(DatabaseService)
          .db.transaction((tx) => work(drizzleTx(tx)), isolation && { isolationLevel: isolation }),
    }),
  };
}

const KNEX_CONFIG = { client: isPostgres ? 'pg' : 'mysql2', connection: url, log: { warn: () => undefined } };

function knexClient(knex: Knex): Client {
  const txOf = (trx: Knex.Transaction): Tx => ({
    ...sqlTx(async (sql) => rowsOf(await trx.raw(sql))),
    object: trx,
    savepoint: (work) => trx.transaction((nested) => work(txOf(nested))),
  });
  return {
    transaction: (work, isolation) =>
      knex.transaction((trx) => work(txOf(trx)), isolation && { isolationLevel: isolation }),
    async begin() {
      const trx = await knex.transaction();
      return { ...txOf(trx), commit: () => trx.commit(), rollback: () => trx.rollback() };
    },
  };
}

export async function nestjsKnex(): Promise<Setup> {
  const { KnexModule, getKnexConnectionToken } = await import('nestjs-knex');
  return {
    module: { imports: [KnexModule.forRoot({ config: KNEX_CONFIG })] },
    client: (app) => knexClient(app.get(getKnexConnectionToken(''))),
  };
}

/** A wrapper service that connects late, so that requests must begin to track manual transactions after `onModuleInit`. */
export function knex(name: string): Setup {
  @Injectable()
  class DatabaseService {
    db!: Knex;

    async onModuleInit(): Promise<void> {
      this.db = (await load<{ default(config: object): Knex }>(name)).default(KNEX_CONFIG);
    }
  }
  return {
    module: { providers: [DatabaseService] },
    client: (app) => knexClient(app.get(DatabaseService).db),
  };
}

type KyselyModule = typeof import('kysely');

function kyselyConfig({ PostgresDialect, MysqlDialect }: KyselyModule): KyselyConfig {
  const dialect = isPostgres
    ? new PostgresDialect({ pool: postgresPool() })
    : new MysqlDialect({ pool: createPool(url) });
  return { dialect, log: () => undefined };
}

function kyselyClient(db: Kysely<object>, { sql }: KyselyModule): Client {
  const txOf = (trx: Kysely<object>): Tx => ({
    ...sqlTx(async (text) => (await sql.raw<Row>(text).execute(trx)).rows),
    object: trx.withoutPlugins(),
  });
  const transaction: Client['transaction'] = (work, isolation) => {
    const builder = isolation ? db.transaction().setIsolationLevel(isolation) : db.transaction();
    return builder.execute((trx) => work(txOf(trx)));
  };
  if (typeof db.startTransaction !== 'function') return { transaction };
  return {
    transaction,
    async begin() {
      const trx = (await db.startTransaction().execute()).withoutPlugins();
      return { ...txOf(trx), commit: () => trx.commit().execute(), rollback: () => trx.rollback().execute() };
    },
  };
}

export async function nestjsKysely(): Promise<Setup> {
  const { KyselyModule: Module, KYSELY_MODULE_CONNECTION_TOKEN: tokenOf } = await import('nestjs-kysely');
  // the module's own copy, which is the CommonJS build
  const library = createRequire(import.meta.url)('kysely') as KyselyModule;
  return {
    module: { imports: [Module.forRoot(kyselyConfig(library))] },
    client: (app) => kyselyClient(app.get(tokenOf()), library),
  };
}

/** A provider that extends the library's class. */
export async function kysely(name: string): Promise<Setup> {
  const library = await load<KyselyModule>(name);
  @Injectable()
  class Database extends library.Kysely<object> {
    constructor() {
      super(kyselyConfig(library));
    }
  }
  return { module: { providers: [Database] }, client: (app) => kyselyClient(app.get(Database), library) };
}
