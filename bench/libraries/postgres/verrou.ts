import { kyselyStore } from '@verrou/core/drivers/kysely';
import { Kysely, PostgresDialect } from 'kysely';
import pg from 'pg';
import type { OpenLocks } from '../library.js';
import { verrouLocks } from '../verrou-locks.js';
import './count.js';

export const openVerrou: OpenLocks = (url, ttlMs) => {
  const dialect = new PostgresDialect({ pool: new pg.Pool({ connectionString: url }) });
  const connection = new Kysely<unknown>({ dialect });
  const store = kyselyStore({ connection, tableName: 'verrou_kysely' }).factory();
  return Promise.resolve(verrouLocks(store, ttlMs, () => connection.destroy()));
};
