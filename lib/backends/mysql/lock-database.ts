/** Creates the database that the `schema` option names. Its name has been validated, so it needs no escaping. */
import { BackendError } from '../../spi/backend-error.js';
import { rowsOf, type Queryable } from './mysql-client.js';
import { refusalOf } from './mysql-error.js';

/** A user sees only the databases on which it has a privilege. */
export async function hasDatabase(connection: Queryable, schema: string): Promise<boolean> {
  const sql = 'SELECT 1 FROM information_schema.schemata WHERE schema_name = ?';
  return (await rowsOf(connection, sql, [schema])).length > 0;
}

/** Safe to run concurrently. Returns false if the user lacks the privilege. */
export async function createDatabase(connection: Queryable, schema: string): Promise<boolean> {
  try {
    await connection.query({ sql: creationOf(schema) });
    return true;
  } catch (error) {
    if (refusalOf(error) === 'permission') return false;
    throw error;
  }
}

/** Returns the error for a database that startup may not create, with the statements for an administrator. */
export async function missingDatabase(
  connection: Queryable,
  server: string,
  schema: string,
  create: boolean,
): Promise<BackendError> {
  const [[user = ''] = []] = await rowsOf<string[]>(connection, 'SELECT CURRENT_USER()');
  const account = user.replace(/^(.*)@(.*)$/s, "'$1'@'$2'");
  const privileges = `SELECT, INSERT, UPDATE, DELETE, EXECUTE${create ? ', CREATE, CREATE ROUTINE, REFERENCES' : ''}`;
  const statements = `${creationOf(schema)}; GRANT ${privileges} ON \`${schema}\`.* TO ${account};`;
  const nextStep = create ? '' : ' Then run the migration.';
  return new BackendError(
    `${server} cannot be used: the lock tables are missing, because the database "${schema}" does not exist or the user lacks the privileges for it. Have an administrator run: ${statements}${nextStep}`,
    'denied',
    { code: 'SQL_TABLES_MISSING', serverMessage: account },
  );
}

function creationOf(schema: string): string {
  return `CREATE DATABASE IF NOT EXISTS \`${schema}\``;
}
