/** Opens transactions with each ORM, in the way that its documentation shows. */
import * as mikroMariadb from '@mikro-orm/mariadb';
import * as mikroPostgres from '@mikro-orm/postgresql';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import { drizzle as drizzleMysql } from 'drizzle-orm/mysql2';
import { drizzle as drizzlePg } from 'drizzle-orm/node-postgres';
import { drizzle as drizzlePostgresJs } from 'drizzle-orm/postgres-js';
import knex from 'knex';
import { CamelCasePlugin, Kysely, MysqlDialect, PostgresDialect } from 'kysely';
import { createPool } from 'mysql2';
import pg from 'pg';
import postgresJs from 'postgres';
import { Sequelize } from 'sequelize';
import { DataSource, EntitySchema } from 'typeorm';
import type { PushAllOptions } from '../../../lib/queues/index.js';
import { generatePrismaClient } from '../prisma-client.js';

export type Transaction = Extract<PushAllOptions['transaction'], object>;
type Work = (transaction: Transaction) => Promise<unknown>;

export interface Client {
  readonly transaction: (work: Work) => Promise<unknown>;
  /** The library's objects that run statements outside a transaction. */
  readonly outside: readonly object[];
}

interface Prisma {
  $executeRawUnsafe(sql: string): Promise<number>;
  $transaction(work: Work, options: object): Promise<unknown>;
}

function prisma(url: string, isPostgres: boolean): Client {
  const provider = isPostgres ? 'postgresql' : 'mysql';
  const PrismaClient = generatePrismaClient<new (options: object) => Prisma>(provider);
  const adapter = isPostgres ? new PrismaPg(url) : new PrismaMariaDb(url);
  const client = new PrismaClient({ adapter });
  const patient = { maxWait: 60_000, timeout: 60_000 };
  return { transaction: (work) => client.$transaction(work, patient), outside: [client] };
}

async function typeOrm(url: string, isPostgres: boolean): Promise<Record<string, Client>> {
  const users = new EntitySchema({ name: 'users', columns: { id: { type: Number, primary: true } } });
  const type = isPostgres ? 'postgres' : 'mariadb';
  const source = await new DataSource({ type, url, entities: [users] }).initialize();
  return {
    'TypeORM manager': {
      transaction: (work) => source.transaction('REPEATABLE READ', work),
      outside: [source, source.manager],
    },
    'TypeORM query runner': {
      transaction: (work) => source.transaction((manager) => work(manager.queryRunner!)),
      outside: [source.createQueryRunner()],
    },
    'TypeORM repository': {
      transaction: (work) => source.transaction((manager) => work(manager.getRepository(users))),
      outside: [source.getRepository(users)],
    },
  };
}

async function mikroOrm(clientUrl: string, isPostgres: boolean): Promise<Client> {
  const options = { clientUrl, discovery: { warnWhenNoEntities: false } };
  const { em } = await (isPostgres
    ? mikroPostgres.MikroORM.init(options)
    : mikroMariadb.MikroORM.init(options));
  const manager: mikroPostgres.SqlEntityManager = em;
  return { transaction: (work) => manager.fork().transactional(work), outside: [em, em.fork()] };
}

function onPostgres(url: string): Record<string, Client> {
  const pool = new pg.Pool({ connectionString: url });
  const sql = postgresJs(url);
  const [overPg, overPostgresJs] = [drizzlePg(pool), drizzlePostgresJs(postgresJs(url))];
  return {
    'postgres.js': { transaction: (work) => sql.begin(work), outside: [sql] },
    Drizzle: { transaction: (work) => overPg.transaction(work), outside: [overPg] },
    'Drizzle over postgres.js': {
      transaction: (work) => overPostgresJs.transaction(work),
      outside: [overPostgresJs],
    },
  };
}

function onMysql(url: string): Record<string, Client> {
  const db = drizzleMysql(createPool(url));
  return { Drizzle: { transaction: (work) => db.transaction(work), outside: [db] } };
}

export async function clientsOf(url: string): Promise<Record<string, Client>> {
  const isPostgres = url.startsWith('postgres');
  const dialect = isPostgres
    ? new PostgresDialect({ pool: new pg.Pool({ connectionString: url }) })
    : new MysqlDialect({ pool: createPool(url) });
  const kysely = new Kysely({ dialect, plugins: [new CamelCasePlugin()] });
  const builder = knex({ client: isPostgres ? 'pg' : 'mysql2', connection: url });
  const sequelize = new Sequelize(url, { logging: false });
  const [endedKnex, endedSequelize] = [await builder.transaction(), await sequelize.transaction()];
  await Promise.all([endedKnex.commit(), endedSequelize.commit()]);
  return {
    Prisma: prisma(url, isPostgres),
    MikroORM: await mikroOrm(url, isPostgres),
    Kysely: { transaction: (work) => kysely.transaction().execute(work), outside: [kysely] },
    Knex: { transaction: (work) => builder.transaction(work), outside: [builder, endedKnex] },
    Sequelize: { transaction: (work) => sequelize.transaction(work), outside: [sequelize, endedSequelize] },
    ...(await typeOrm(url, isPostgres)),
    ...(isPostgres ? onPostgres(url) : onMysql(url)),
  };
}
