/** Validates the schema name and the table name prefix. */
import { LockConfigurationError, show } from '../../../common/errors/errors.js';

/** Keeps the derived names distinct within the 63 characters that PostgreSQL stores. */
export const MAX_NAME_LENGTH = 40;
/** Needs no quoting. */
const NAME = /^[a-z_][a-z0-9_]*$/;
const SCHEMA = /^[A-Za-z_][A-Za-z0-9_-]{0,62}$/;

export const DEFAULT_NAME = 'interlock';

/** @throws LockConfigurationError if the name is invalid */
export function checkName(name: unknown): string {
  if (typeof name === 'string' && name.length <= MAX_NAME_LENGTH && NAME.test(name)) return name;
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
