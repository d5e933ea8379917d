import { createConnection, createPool } from 'mysql2/promise';
import pg from 'pg';
import { fenceGuard as mysqlGuard, mysql } from '../../../lib/backends/mysql/index.js';
import {
  fenceGuard as postgresGuard,
  postgres,
  type GuardedLease,
} from '../../../lib/backends/postgres/index.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { MARIADB, MYSQL_FLAVORS, type MysqlFlavor } from '../servers/mysql-by-url.js';
import { MysqlFixture } from './mysql-fixture.js';
import { PostgresFixture } from './postgres-fixture.js';

/** An application's own connection. */
export interface SqlConnection {
  rows(sql: string): Promise<Record<string, unknown>[]>;
  end(): Promise<void>;
}

export interface SqlDatabase {
  readonly name: string;
  readonly kind: 'postgres' | 'mysql';
  open(): Promise<PostgresFixture | MysqlFixture>;
  backend(url: string, poolSize: number, settings?: { name?: string; create?: boolean }): LockBackend;
  onUserPool(url: string, poolSize: number): { backend: LockBackend; end(): Promise<void> };
  connect(url: string): Promise<SqlConnection>;
  guard(lease: GuardedLease, settings?: { name?: string }): string;
}

export const POSTGRES: SqlDatabase = {
  name: 'PostgreSQL',
  kind: 'postgres',
  open: () => PostgresFixture.open(),
  backend: (url, max, settings) => postgres(url, { schema: 'public', max, ...settings }),
  onUserPool(connectionString, max) {
    const pool = new pg.Pool({ connectionString, max });
    return { backend: postgres(pool, { schema: 'public' }), end: () => pool.end() };
  },
  async connect(url) {
    const client = new pg.Client(url);
    await client.connect();
    return {
      rows: async (sql) => (await client.query<Record<string, unknown>>(sql)).rows,
      end: () => client.end(),
    };
  },
  guard: (lease, settings) => postgresGuard(lease, { schema: 'public', ...settings }),
};

function mysqlDatabase({ name, start }: MysqlFlavor): SqlDatabase {
  return {
    name,
    kind: 'mysql',
    open: async () => new MysqlFixture(await start()),
    backend: (url, connectionLimit, settings) => mysql(url, { connectionLimit, ...settings }),
    onUserPool(uri, connectionLimit) {
      const pool = createPool({ uri, connectionLimit });
      return { backend: mysql(pool), end: () => pool.end() };
    },
    async connect(uri) {
      const connection = await createConnection({ uri });
      return {
        rows: async (sql) => (await connection.query(sql))[0] as Record<string, unknown>[],
        end: () => connection.end(),
      };
    },
    guard: mysqlGuard,
  };
}

export const MARIADB_DATABASE = mysqlDatabase(MARIADB);

/** PostgreSQL and the flavors of MySQL. */
export const SQL_DATABASES: readonly SqlDatabase[] = [POSTGRES, ...MYSQL_FLAVORS.map(mysqlDatabase)];
