import { lockDelayMsOf } from '../shared/lock-settings.js';
import { coerceOptions } from '../../common/input/option-values.js';
import { createOf, type SqlLockSettings } from '../shared/sql/sql-settings.js';
import { mysqlNames, type MysqlNames } from './mysql-names.js';

/** Lock settings for MySQL and MariaDB. */
export interface MysqlLockSettings extends SqlLockSettings {
  /** Database of the lock tables; created if it is missing. Default: the database of the connection. */
  readonly schema?: string | undefined;
}

export interface ResolvedMysqlSettings {
  readonly names: MysqlNames;
  /** Whether the `schema` option has named the database of the lock tables. */
  readonly isSchemaGiven: boolean;
  readonly create: boolean;
  readonly lockDelayMs: number;
}

/** @throws LockConfigurationError if a setting is invalid */
export function lockSettingsOf(options: MysqlLockSettings = {}): ResolvedMysqlSettings {
  const given = coerceOptions(options);
  return {
    names: mysqlNames(given.schema, given.name),
    isSchemaGiven: given.schema !== undefined,
    create: createOf(given),
    lockDelayMs: lockDelayMsOf(given),
  };
}
