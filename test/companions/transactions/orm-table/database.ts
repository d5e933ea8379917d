/** The server of the table, whose URL is the program's first argument, through connections that are not tracked. */
import { MongoClient, type ClientSession, type Collection } from 'mongodb';
import { createPool } from 'mysql2';
import pg from 'pg';
import type { Kind, Query, Row, Tx } from './client.js';

export const url = process.argv[2] ?? '';
export const kind: Kind = url.startsWith('postgres')
  ? 'postgres'
  : url.startsWith('mysql')
    ? 'mysql'
    : 'mongodb';
export const isPostgres = kind === 'postgres';

/** Without a listener, the end of a connection in use would end the process. */
export function postgresPool(Pool = pg.Pool): pg.Pool {
  const pool = new Pool({ connectionString: url });
  return pool.on('error', () => undefined).on('connect', (client) => client.on('error', () => undefined));
}

const postgresAdmin = isPostgres ? postgresPool() : undefined;
const mysqlAdmin = kind === 'mysql' ? createPool(url).promise() : undefined;
export const mongoAdmin = kind === 'mongodb' ? new MongoClient(url) : undefined;

export const admin: Query = async (sql) =>
  postgresAdmin ? (await postgresAdmin.query<Row>(sql)).rows : ((await mysqlAdmin!.query(sql))[0] as Row[]);

const POSTGRES_SCHEMA = `
  CREATE TABLE deferred (n int UNIQUE DEFERRABLE INITIALLY DEFERRED);
  CREATE TABLE slow (n int);
  CREATE OR REPLACE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.05); RETURN NULL; END';
  CREATE CONSTRAINT TRIGGER delay AFTER INSERT ON slow INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION delay();
  CREATE TABLE fatal (n int);
  CREATE OR REPLACE FUNCTION die() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(1); RETURN NULL; END';
  CREATE CONSTRAINT TRIGGER die AFTER INSERT ON fatal INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION die()`;

export async function recreateSchema(): Promise<void> {
  if (mongoAdmin)
    return void (await mongoAdmin.db().collection('stock').replaceOne({}, { n: 0 }, { upsert: true }));
  await admin('DROP TABLE IF EXISTS stock, customer, visit, ticket, deferred, slow, fatal');
  await admin('CREATE TABLE stock AS SELECT 0 AS n');
  await admin('CREATE TABLE customer AS SELECT 1 AS id');
  await admin('CREATE TABLE visit (id varchar(36) PRIMARY KEY)');
  await admin('CREATE TABLE ticket (id varchar(36) PRIMARY KEY, n int DEFAULT 7)');
  if (isPostgres) await admin(POSTGRES_SCHEMA);
}

/** Returns the committed count, and resets it. */
export async function takeCount(): Promise<number> {
  if (mongoAdmin) {
    const stock = mongoAdmin.db().collection('stock');
    return Number((await stock.findOneAndUpdate({}, { $set: { n: 0 } }))?.['n']);
  }
  const [row] = await admin('SELECT n FROM stock');
  await admin('UPDATE stock SET n = 0');
  return Number(row?.['n']);
}

export function sqlTx(query: Query): Tx {
  return {
    query,
    readCustomer: async () => query('SELECT id FROM customer'),
    async increment() {
      const [row] = await query('SELECT n FROM stock');
      await query(`UPDATE stock SET n = ${Number(row?.['n']) + 1}`);
    },
    delayCommit: async () => isPostgres && query('INSERT INTO slow VALUES (1)'),
    async terminate() {
      const [row] = await query(`SELECT ${isPostgres ? 'pg_backend_pid()' : 'CONNECTION_ID()'} AS id`);
      const id = Number(row?.['id']);
      await admin(isPostgres ? `SELECT pg_terminate_backend(${id}, 5000)` : `KILL ${id}`);
    },
  };
}

export function mongoTx(stock: Collection, session: ClientSession): Tx {
  return {
    object: session,
    readCustomer: () => stock.findOne({ customer: 1 }, { session }),
    async increment() {
      const row = await stock.findOne({}, { session });
      await stock.updateOne({}, { $set: { n: Number(row?.['n']) + 1 } }, { session });
    },
    delayCommit: () =>
      mongoAdmin!.db('admin').command({
        configureFailPoint: 'failCommand',
        mode: { times: 1 },
        data: { failCommands: ['commitTransaction'], blockConnection: true, blockTimeMS: 50 },
      }),
    // Each version of the driver accepts only its own BSON values.
    async terminate() {
      const { UUID } = await import('mongodb');
      const id = new UUID(session.id!.id.toUUID().toHexString());
      await mongoAdmin!.db('admin').command({ killSessions: [{ id }] });
    },
  };
}
