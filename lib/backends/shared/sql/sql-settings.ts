import type { Duration } from '../../../common/input/duration.js';
import { LockConfigurationError, show } from '../../../common/errors/errors.js';
import { optionNames } from '../../../common/input/option-names.js';
import { without } from '../lock-settings.js';

/** Lock settings shared by the SQL backends. */
export interface SqlLockSettings {
  /** Prefix of the table names. Default 'interlock'. */
  readonly name?: string;
  /**
   * Creates missing tables at startup; safe when processes start concurrently. If false, run the migration
   * first. Default true.
   */
  readonly create?: boolean;
  /**
   * How long a key stays unavailable after a lease expires, for resources that cannot check a fencing token.
   * Does not apply after a release. At most one hour. Default 0.
   */
  readonly lockDelay?: Duration;
}

const LOCK_SETTINGS = optionNames<SqlLockSettings & { schema: string; listen: string }>({
  schema: true,
  name: true,
  create: true,
  lockDelay: true,
  listen: true,
});

/** @throws LockConfigurationError */
export function createOf({ create = true }: SqlLockSettings): boolean {
  if (typeof create === 'boolean') return create;
  throw new LockConfigurationError(`create is ${show(create)}; use true to create missing tables, or false.`);
}

/** Returns the options that belong to the driver. */
export function withoutLockSettings(given?: object): Record<string, unknown> {
  return without(LOCK_SETTINGS, given);
}
