import { lockDelayMsOf } from '../shared/lock-settings.js';
import { coerceOptions } from '../../common/input/option-values.js';
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import { createOf, type SqlLockSettings } from '../shared/sql/sql-settings.js';
import { isUrlObject } from '../shared/connection/connection-string.js';
import { postgresNames, type PostgresNames } from './postgres-names.js';

/** Lock settings for PostgreSQL. */
export interface PostgresLockSettings extends SqlLockSettings {
  /**
   * Schema of the lock tables, which `create` also creates. Choose one that your ORM does not manage, such as 'locks'.
   * Required: `undefined` compiles, so that the value can come from the environment, but throws.
   */
  readonly schema: string | undefined;
  /**
   * Direct URL for the LISTEN connection, bypassing a pooler. Default: the same as other connections. LISTEN
   * does not work through a transaction pooler, so waiters then poll.
   */
  readonly listen?: string;
}

export interface ResolvedPostgresSettings {
  readonly names: PostgresNames;
  readonly create: boolean;
  readonly lockDelayMs: number;
  readonly listen: string | undefined;
}

/** @throws LockConfigurationError if a setting is invalid */
export function lockSettingsOf(options: Partial<PostgresLockSettings> = {}): ResolvedPostgresSettings {
  const given = coerceOptions(options);
  return {
    names: postgresNames(given.schema, given.name),
    create: createOf(given),
    lockDelayMs: lockDelayMsOf(given),
    listen: addressOf(given),
  };
}

function addressOf({ listen }: Partial<PostgresLockSettings>): string | undefined {
  if (isUrlObject(listen)) return listen.href;
  if (listen === undefined || (typeof listen === 'string' && listen.trim() !== '')) return listen;
  throw new LockConfigurationError(
    `listen is ${show(listen)}; use a direct database URL, such as 'postgres://app@db.internal/shop', or omit it.`,
  );
}
