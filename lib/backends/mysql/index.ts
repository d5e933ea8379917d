/**
 * The backend for MySQL and MariaDB.
 *
 * @packageDocumentation
 */

import { checkTarget, refuseFunction, refuseTarget } from '../shared/connection/check-target.js';
import type { WithStringPort } from '../shared/connection/option-types.js';
import { withoutLockSettings } from '../shared/sql/sql-settings.js';
import { ignoredBesideClient } from '../shared/connection/ignored-options.js';
import { MAX_LINGER_MS, type LockBackend } from '../../spi/lock-backend.js';
import { SqlBackend } from '../shared/sql/sql-backend.js';
import { featuresOf, migrationOf, scriptOf } from './migration.js';
import {
  isPool,
  toPromisePool,
  describeUnsupported,
  type KnownMysqlOptions,
  type MysqlCallbackPool,
  type MysqlOptions,
  type MysqlPool,
} from './mysql-client.js';
import { mysqlNames } from './mysql-names.js';
import { MysqlSession, type MysqlTarget } from './mysql-session.js';
import { lockSettingsOf, type MysqlLockSettings } from './mysql-settings.js';

export { fenceGuard, type MysqlGuardSettings } from './fence-guard.js';
export type {
  MysqlCallbackPool,
  MysqlConnection,
  MysqlOptions,
  MysqlPool,
  MysqlQuery,
} from './mysql-client.js';
export type { MysqlLockSettings } from './mysql-settings.js';
export type { GuardedLease } from '../shared/sql/guarded-lease.js';
import { isUrlObject } from '../shared/connection/connection-string.js';
import { concurrencyOf } from '../shared/sql/pool.js';
import { mysqlConfig } from './connection-config.js';
import { coreOf, optionsOf } from './driver-internals.js';
import { withWrittenOptions } from '../../spi/written-options.js';
import { coerceOptions } from '../../common/input/option-values.js';

/**
 * Creates a backend for MySQL 8.0.29 or newer, or MariaDB 10.6 or newer. Requires `mysql2` version 3.
 *
 * @param url connection URL, such as `mysql://app:secret@localhost/shop`
 * @param options client options, whose credentials override the URL's, and the lock settings `schema`, `name`, `create`, `lockDelay`
 * @throws LockConfigurationError synchronously, if a lock setting is invalid, the URL is undefined or empty, or an option
 *   names another host, port or database than the URL
 *
 * @example
 * LockModule.forRoot({ backend: mysql('mysql://app@localhost/shop', { schema: 'locks' }), prefix: 'shop' })
 */
export function mysql(url: string | URL, options?: WithStringPort<MysqlOptions>): LockBackend;
/**
 * Creates a backend for MySQL or MariaDB on the application's own pool.
 *
 * @param pool an application-owned pool, which stays open at shutdown. It needs spare connections: leases can
 *   expire while their renewals wait for one. Prefer a URL if the pool may be saturated
 */
export function mysql(pool: MysqlPool | MysqlCallbackPool, settings?: MysqlLockSettings): LockBackend;
/** Creates a backend for MySQL or MariaDB from a URL or connection options, whichever the configuration has. */
export function mysql(urlOrOptions: string | URL | WithStringPort<MysqlOptions>): LockBackend;
// The compiler reports the error of the last overload, so the options must come after the client.
/**
 * Creates a backend for MySQL or MariaDB from connection options.
 *
 * @param options lock settings and any mysql2 connection options
 */
export function mysql(options?: WithStringPort<MysqlOptions>): LockBackend;
export function mysql(...given: unknown[]): LockBackend {
  refuseFunction('mysql', 'mysql2', given[0]);
  checkTarget('mysql', 'mysql://app@localhost/shop', given);
  const [target, more] = given as [
    target?: string | URL | MysqlOptions | MysqlPool | MysqlCallbackPool,
    more?: MysqlOptions | MysqlLockSettings,
  ];
  const strange = describeUnsupported(target);
  if (strange !== undefined) refuseTarget('mysql', strange);
  if (isPool(target)) {
    const warnings = ignoredBesideClient('mysql', more, withoutLockSettings(more));
    return backendOf({ pool: toPromisePool(target), warnings }, more);
  }
  const settings = typeof target === 'string' || isUrlObject(target) ? more : target;
  return backendOf(mysqlConfig(target, more), settings);
}

function backendOf(target: MysqlTarget, given: MysqlLockSettings | undefined): LockBackend {
  const settings = lockSettingsOf(given);
  const { lockDelayMs } = settings;
  const options: KnownMysqlOptions = 'pool' in target ? optionsOf(coreOf(target.pool)) : target.options;
  const traits = {
    name: 'mysql',
    wakeUp: 'queue',
    maxLingerMs: MAX_LINGER_MS,
    lockDelayMs,
    maxConcurrency: concurrencyOf(options.connectionLimit),
    hasSuppliedClient: 'pool' in target,
  } as const;
  const backend = new SqlBackend(traits, (context) => MysqlSession.open(target, settings, context));
  return withWrittenOptions(backend, { lockDelay: given?.lockDelay });
}

/**
 * Returns idempotent SQL that creates the tables and procedures of all features, for the `mysql` or `mariadb`
 * command-line client.
 *
 * @param settings `schema` (default: the database of the connection) and `name` (default 'interlock')
 * @throws LockConfigurationError if a name is invalid
 */
export function migration(settings: Pick<MysqlLockSettings, 'schema' | 'name'> = {}): string {
  return scriptOf(migrationStatements(settings));
}

/**
 * Returns the SQL of `migration()` as separate statements, for programmatic migrations.
 *
 * @throws LockConfigurationError if a name is invalid
 */
export function migrationStatements(
  settings: Pick<MysqlLockSettings, 'schema' | 'name'> = {},
): readonly string[] {
  settings = coerceOptions(settings);
  const names = mysqlNames(settings.schema, settings.name);
  return [...migrationOf(names), ...featuresOf(names).map(({ definition }) => definition)];
}
