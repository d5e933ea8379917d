/** Structural types for mysql2, and helpers to load and call it. */
import { LockConfigurationError } from '../../common/errors/errors.js';
import type { Stream } from '../shared/sql/pool.js';
import { lazyDriver } from '../shared/connection/lazy-driver.js';
import type { MysqlLockSettings } from './mysql-settings.js';

/** A mysql2 query. */
export interface MysqlQuery {
  readonly sql: string;
  readonly values?: unknown[];
  readonly rowsAsArray?: boolean;
}

/** The required subset of a pooled mysql2 connection. */
export interface MysqlConnection {
  query(query: MysqlQuery & MysqlReading): Promise<readonly [unknown, unknown]>;
  release(): void;
  destroy(): void;
}

/** Options for decoding result values. */
export interface MysqlReading {
  readonly typeCast?: true | ((field: unknown, asUsual: () => unknown) => unknown);
  readonly nestTables?: false;
}

type Callback = (error: unknown, rows: unknown) => void;

interface Send {
  (query: MysqlQuery & MysqlReading, callback: Callback): unknown;
  (sql: string, values: unknown[], callback: Callback): unknown;
}

/** The callback connection beneath a promise wrapper. Its identity is stable across checkouts. */
export interface CoreConnection {
  readonly stream?: Stream;
  /** The ID of the server's session. */
  readonly threadId?: number | null;
  once(event: 'connect', listener: () => void): unknown;
  on(event: 'error', listener: () => void): unknown;
  query: Send;
  execute: Send;
  release(): void;
  destroy(): void;
}

/** A `mysql2/promise` pool, version 3. Declared structurally so that these types do not depend on mysql2. */
export interface MysqlPool {
  getConnection(): Promise<MysqlConnection>;
  end(): Promise<void>;
}

/** A callback-style `mysql2` pool, used through its promise wrapper. */
export interface MysqlCallbackPool {
  promise(): MysqlPool;
}

/** Connection options and lock settings. Other options are passed to mysql2. */
export interface MysqlOptions extends MysqlLockSettings {
  /** Connection URL, as an alternative to the first argument. */
  readonly url?: string | URL | undefined;
  /** Default 'localhost'. */
  readonly host?: string;
  /** Default 3306. */
  readonly port?: number;
  /** Database of the lock tables, unless `schema` is set. Default: none. */
  readonly database?: string;
  /** Default: none. */
  readonly user?: string;
  /** Default: none. */
  readonly password?: string;
  /** TLS options, or the name of a mysql2 SSL profile. Default: none. */
  readonly ssl?: string | object;
  /** Maximum number of lock connections per process. Default 10. */
  readonly connectionLimit?: number;
  // oxlint-disable-next-line typescript/no-explicit-any -- only `any` accepts an interface, which has no index signature
  readonly [option: string]: any;
}

/** The pool options that the backend reads. */
export interface KnownMysqlOptions {
  readonly host?: string;
  readonly port?: number;
  readonly socketPath?: string;
  readonly ssl?: unknown;
  readonly connectionLimit?: number;
  /** Whether a connection's session is reset when it returns to the pool. */
  readonly resetOnRelease?: boolean;
  /** Custom conversion of result values. */
  readonly typeCast?: unknown;
  /** Whether result columns are grouped by table. */
  readonly nestTables?: unknown;
  /** Replaces the driver's filling of placeholders. */
  readonly queryFormat?: unknown;
}

interface MysqlModule {
  createPool(options: object): MysqlPool;
}

export function isPool(target: unknown): target is MysqlPool | MysqlCallbackPool {
  return typeof target === 'object' && target !== null && 'getConnection' in target;
}

/** Names an unsupported mysql2 object for error messages; undefined for a pool, options or a URL. */
export function describeUnsupported(target: unknown): string | undefined {
  if (typeof target !== 'object' || target === null) return undefined;
  if ('of' in target && 'add' in target) return 'a PoolCluster';
  if ('getConnection' in target && '_acquiringConnections' in target && !('promise' in target))
    throw new LockConfigurationError(
      'mysql() received a pool of the mysql package; pass a mysql2 pool, or a URL.',
    );
  return 'query' in target && !('getConnection' in target) ? 'a single connection' : undefined;
}

export function toPromisePool(pool: MysqlPool | MysqlCallbackPool): MysqlPool {
  return 'promise' in pool && typeof pool.promise === 'function' ? pool.promise() : (pool as MysqlPool);
}

/** Returns per-query options that restore default decoding, if the pool customizes it. */
export function defaultDecoding({ typeCast, nestTables }: KnownMysqlOptions): MysqlReading | undefined {
  if (typeof typeCast !== 'function' && typeCast !== false && !nestTables) return undefined;
  return {
    // Only a function overrides a function.
    ...(typeof typeCast === 'function' && { typeCast: (_, asUsual) => asUsual() }),
    ...(typeCast === false && { typeCast: true }),
    ...(nestTables !== undefined && { nestTables: false }),
  };
}

/**
 * Sends a query, positionally where possible because mysql2 is slow to read an options object. The pool's setting then
 * decides whether rows are arrays.
 */
export function send(
  connection: CoreConnection,
  how: 'query' | 'execute',
  { sql, values = [], rowsAsArray = false }: MysqlQuery,
  reading: MysqlReading | undefined,
  callback: Callback,
): void {
  if (reading || rowsAsArray) connection[how]({ sql, values, rowsAsArray, ...reading }, callback);
  else connection[how](sql, values, callback);
}

/** Extracts a procedure's single result value from an array or object row. */
export function procedureReply(sets: unknown): string | undefined {
  const row = (sets as Record<string, string>[][] | undefined)?.[0]?.[0];
  return row && Object.values(row)[0];
}

/** MariaDB 12 reports `read_only` as one of several words instead of 0 or 1. */
export function isReadOnly(value: unknown): boolean {
  return !/^(0|OFF)$/i.test(String(value));
}

/** Imported lazily: it is not needed with a user-supplied pool or another backend. */
export const mysql2 = lazyDriver('mysql', 'mysql2', async () => {
  const client: object = await import('mysql2/promise');
  return 'createPool' in client ? (client as MysqlModule) : (client as { default: MysqlModule }).default;
});

export type Queryable = Pick<MysqlConnection, 'query'>;

export async function rowsOf<Row = unknown[]>(
  connection: Queryable,
  sql: string,
  values: unknown[] = [],
): Promise<Row[]> {
  return (await connection.query({ sql, values, rowsAsArray: true }))[0] as Row[];
}
