/**
 * The backend for PostgreSQL.
 *
 * @packageDocumentation
 */

import { checkTarget, refuseFunction, refuseTarget } from '../shared/connection/check-target.js';
import type { WithStringPort } from '../shared/connection/option-types.js';
import { withoutLockSettings } from '../shared/sql/sql-settings.js';
import { ignoredBesideClient } from '../shared/connection/ignored-options.js';
import { MAX_LINGER_MS, type LockBackend } from '../../spi/lock-backend.js';
import { SqlBackend } from '../shared/sql/sql-backend.js';
import { differenceOf } from './migration.js';
import { isPool, type KnownPoolOptions, type PostgresOptions, type PostgresPool } from './postgres-client.js';
import { postgresNames } from './postgres-names.js';
import { PostgresSession, type PostgresTarget } from './postgres-session.js';
import { lockSettingsOf, type PostgresLockSettings } from './postgres-settings.js';

export { fenceGuard, type PostgresGuardSettings } from './fence-guard.js';
export type {
  PostgresConnection,
  PostgresOptions,
  PostgresPool,
  PostgresPoolClient,
  PostgresQuery,
} from './postgres-client.js';
export type { PostgresLockSettings } from './postgres-settings.js';
export type { GuardedLease } from '../shared/sql/guarded-lease.js';
import { isUrlObject } from '../shared/connection/connection-string.js';
import { concurrencyOf } from '../shared/sql/pool.js';
import { postgresConfig } from './connection-config.js';
import { isClient } from './driver-internals.js';
import { withWrittenOptions } from '../../spi/written-options.js';
import { coerceOptions } from '../../common/input/option-values.js';

/**
 * Creates a backend for PostgreSQL 12 or newer. Requires `pg` version 8.
 *
 * @param url connection URL
 * @param options client options, whose credentials override the URL's, and the lock settings `schema`, `name`, `create`, `lockDelay`
 * @throws LockConfigurationError synchronously, if `schema` is missing, a lock setting is invalid, the URL is undefined
 *   or empty, or an option names another host, port or database than the URL
 *
 * @example
 * LockModule.forRoot({ backend: postgres('postgres://app@localhost/shop', { schema: 'locks' }), prefix: 'shop' })
 */
export function postgres(url: string | URL, options: WithStringPort<PostgresOptions>): LockBackend;
/**
 * Creates a backend for PostgreSQL on the application's own pool.
 *
 * @param pool an application-owned pool, which stays open at shutdown. While it is exhausted, the backend
 *   opens up to two extra connections with the same options
 */
export function postgres(pool: PostgresPool, settings: PostgresLockSettings): LockBackend;
// The compiler reports the error of the last overload, so the options must come after the client.
/**
 * Creates a backend for PostgreSQL from connection options.
 *
 * @param options lock settings and any pg connection options; without an address, pg reads `PGHOST` and related
 *   variables
 */
export function postgres(options: WithStringPort<PostgresOptions>): LockBackend;
export function postgres(...given: unknown[]): LockBackend {
  refuseFunction('postgres', 'pg', given[0]);
  checkTarget('postgres', 'postgres://app@localhost/shop', given);
  const [target, more] = given as [
    target?: string | URL | PostgresOptions | PostgresPool,
    more?: PostgresOptions | PostgresLockSettings,
  ];
  if (isClient(target)) refuseTarget('postgres', 'a single Client');
  if (isPool(target)) {
    const warnings = ignoredBesideClient('postgres', more, withoutLockSettings(more));
    return backendOf({ pool: target, warnings }, more);
  }
  const settings = typeof target === 'string' || isUrlObject(target) ? more : target;
  return backendOf(postgresConfig(target, more), settings);
}

function backendOf(target: PostgresTarget, given: PostgresLockSettings | undefined): LockBackend {
  const settings = lockSettingsOf(given);
  const { lockDelayMs } = settings;
  const { max } = ('pool' in target ? target.pool : target).options as KnownPoolOptions;
  const traits = {
    name: 'postgres',
    wakeUp: 'queue',
    lockDelayMs,
    maxLingerMs: MAX_LINGER_MS,
    maxConcurrency: concurrencyOf(max),
    hasSuppliedClient: 'pool' in target,
  } as const;
  const backend = new SqlBackend(traits, (context) => PostgresSession.open(target, settings, context));
  return withWrittenOptions(backend, { lockDelay: given?.lockDelay });
}

/**
 * Returns idempotent SQL that creates the schema, tables and functions of all features. Processes may run it
 * concurrently, each in one transaction or as one query.
 *
 * @param settings `schema`, and `name` (default 'interlock')
 * @throws LockConfigurationError if `schema` is missing, or a name is invalid
 */
export function migration(settings: Pick<PostgresLockSettings, 'schema' | 'name'>): string {
  const { schema, name } = coerceOptions({ ...settings });
  return `${differenceOf(postgresNames(schema, name), () => false, true)}\n`;
}
