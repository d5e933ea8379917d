/** Structural types for pg, and helpers to load and inspect it. */
import { unusableDriver } from '../shared/connection/driver-version.js';
import type { Stream } from '../shared/sql/pool.js';
import { lazyDriver } from '../shared/connection/lazy-driver.js';
import type { PostgresLockSettings } from './postgres-settings.js';

/** A pg query. */
export interface PostgresQuery {
  readonly text: string;
  readonly name?: string;
  readonly values?: unknown[];
  readonly rowMode?: 'array';
  readonly query_timeout?: number;
}

/** The required subset of a pg connection. */
export interface PostgresConnection {
  /** ID of the server process; null if unknown. */
  readonly processID?: number | null;
  query(query: PostgresQuery | string): Promise<{ readonly rows: unknown[] }>;
  on(event: 'error', listener: (error: Error) => void): unknown;
  off(event: 'error', listener: (error: Error) => void): unknown;
}

/** A connection checked out from a pool. */
export interface PostgresPoolClient extends PostgresConnection {
  /** @param broken true when it must not be used again */
  release(broken?: boolean): void;
}

/** A standalone connection. */
export interface PostgresClient extends PostgresConnection {
  readonly connection?: { readonly stream?: Stream };
  connect(): Promise<unknown>;
  end(): Promise<void>;
  on(event: 'error', listener: (error: Error) => void): unknown;
  on(event: 'connect' | 'end', listener: () => void): unknown;
  on(event: 'notification', listener: (message: { readonly payload?: string | undefined }) => void): unknown;
}

/** A pg `Pool`, version 8. Declared structurally so that these types do not depend on pg. */
export interface PostgresPool {
  readonly options: object;
  connect(): Promise<PostgresPoolClient>;
  end(): Promise<void>;
  on(event: 'connect', listener: (connection: PostgresConnection) => void): unknown;
  on(event: 'error', listener: (error: Error) => void): unknown;
  off(event: 'error', listener: (error: Error) => void): unknown;
}

/** Connection options and lock settings. Other options are passed to pg. */
export interface PostgresOptions extends PostgresLockSettings {
  /** Connection URL, as an alternative to the first argument. */
  readonly url?: string | URL | undefined;
  /** Like the other connection options, defaults to pg's environment variable; otherwise 'localhost'. */
  readonly host?: string;
  /** Default 5432. */
  readonly port?: number;
  /** Default: the user's name. */
  readonly database?: string;
  /** Default: the user that this process runs as. */
  readonly user?: string;
  /** A function is called for each new connection. Default: none. */
  readonly password?: string | (() => string | Promise<string>);
  /** True, or options of Node's `tls.connect`. Default false. */
  readonly ssl?: boolean | object;
  /** Maximum number of lock connections per process, excluding the LISTEN connection. Default 10. */
  readonly max?: number;
  // oxlint-disable-next-line typescript/no-explicit-any -- only `any` accepts an interface, which has no index signature
  readonly [option: string]: any;
}

/** The options of a pool that we read. */
export interface KnownPoolOptions {
  readonly connectionString?: string;
  readonly host?: string;
  readonly port?: number;
  readonly max?: number;
  readonly lock_timeout?: unknown;
  readonly user?: string;
  readonly password?: unknown;
}

/** A pg pool's counters. */
interface PoolCounts {
  readonly idleCount?: number;
  readonly totalCount?: number;
  readonly waitingCount?: number;
}

export interface PostgresModule {
  readonly Pool: new (options: object) => PostgresPool;
  readonly Client: new (options: object) => PostgresClient;
  readonly DatabaseError?: unknown;
  readonly Connection?: { readonly prototype: { readonly connect?: () => void } };
}

export function isPool(target: unknown): target is PostgresPool {
  return (
    typeof target === 'object' &&
    target !== null &&
    'connect' in target &&
    typeof target.connect === 'function'
  );
}

export function idleCountOf(pool: PostgresPool): number {
  return (pool as PoolCounts).idleCount ?? 0;
}

/** Whether the next checkout gets an open connection. */
export function hasIdleClient(pool: PostgresPool): boolean {
  return idleCountOf(pool) > ((pool as PoolCounts).waitingCount ?? 0);
}

/** Whether the next checkout must wait for a release; false if the pool has no counters. */
export function isExhausted(pool: PostgresPool): boolean {
  const { idleCount = 0, totalCount = 0, waitingCount = 0 } = pool as PoolCounts;
  const { max = Infinity } = pool.options as KnownPoolOptions;
  // Requests just assigned an idle connection still count as waiting.
  return idleCount + max - totalCount <= waitingCount;
}

/** Whether the server last reported an open transaction; false in pg versions that do not track this. */
export function isInTransaction(connection: object): boolean {
  const { getTransactionStatus } = connection as { readonly getTransactionStatus?: () => unknown };
  const status = getTransactionStatus?.call(connection);
  return status === 'T' || status === 'E';
}

const driver = lazyDriver('postgres', 'pg', async () => {
  const client: object = await import('pg');
  return (client as { default: PostgresModule }).default;
});

/** Imports pg lazily: it is not needed with a user-supplied pool or another backend. */
export async function loadPg(): Promise<PostgresModule> {
  const pg = await driver.get();
  // Before 8.0.3, pg waits for a socket state that Node.js 14 and later never report.
  if (!pg.DatabaseError && String(pg.Connection?.prototype.connect).includes('readyState'))
    throw unusableDriver('pg', '8.0.3');
  return pg;
}

export async function rowsOf(
  client: PostgresConnection,
  text: string,
  values: unknown[] = [],
): Promise<readonly (readonly (string | undefined)[])[]> {
  const { rows } = await client.query({ text, values, rowMode: 'array' });
  return rows as string[][];
}
