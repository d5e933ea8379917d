/** Limits how long a statement waits for a table on a connection whose session settings must stay as they are. */
import type { MysqlStatement } from './mysql-request.js';

const VERB = /^\s*\(?(?:SELECT|INSERT|UPDATE|DELETE|CALL)\b/;

/** Returns the statement with the cheapest limit that the server supports for it. DDL is left as it is. */
export function withLockWaitLimit(
  sql: string,
  limitS: number,
  isMariadb: boolean,
): Pick<MysqlStatement, 'sql' | 'tableWaitS'> {
  const [verb] = VERB.exec(sql) ?? [];
  if (verb === undefined) return { sql };
  // ProxySQL pins a connection to one host group after a SET that it cannot parse. It skips this comment, which MariaDB runs.
  if (isMariadb)
    return {
      sql: `/*M! SET STATEMENT lock_wait_timeout = ${limitS}, innodb_lock_wait_timeout = ${limitS} FOR */ ${sql}`,
    };
  // A CALL takes no optimizer hint.
  if (verb.endsWith('CALL')) return { sql, tableWaitS: limitS };
  return { sql: `${verb} /*+ SET_VAR(lock_wait_timeout = ${limitS}) */${sql.slice(verb.length)}` };
}
