/** Validates the schema name and the table name prefix. */
import { LockConfigurationError, show } from '../../../common/errors/errors.js';

/** Needs no quoting, and keeps all derived names within 63 characters. */
const NAME = /^[a-z_][a-z0-9_]{0,39}$/;
const SCHEMA = /^[A-Za-z_][A-Za-z0-9_-]{0,62}$/;

export const DEFAULT_NAME = 'interlock';

/** @throws LockConfigurationError if the name is invalid */
export function checkName(name: unknown): string {
  if (typeof name === 'string' && NAME.test(name)) return name;
  throw new LockConfigurationError(
    `name is ${show(name)}; use 1 to 40 lowercase letters, digits or _, not starting with a digit: it is the prefix of the table names.`,
    { code: 'SQL_NAME_INVALID' },
  );
}

/** @throws LockConfigurationError if the name is invalid */
export function checkSchema(schema: unknown): string {
  if (typeof schema === 'string' && SCHEMA.test(schema)) return schema;
  throw new LockConfigurationError(
    `schema is ${show(schema)}; use 1 to 63 letters, digits, _ or -, not starting with a digit.`,
    { code: 'SQL_NAME_INVALID' },
  );
}
