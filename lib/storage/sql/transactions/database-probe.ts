/**
 * Finds out whether a user's transaction is on the database of a link. It acquires a named lock there, and looks for
 * that lock here, because libraries have no common format for the result of a statement.
 *
 * A failed statement would abort a PostgreSQL transaction, and the transaction may be on any kind of database. The part
 * that needs one kind is therefore hidden from the others in a comment.
 */
import { randomBytes, randomInt } from 'node:crypto';
import type { SqlLink } from '../../../spi/server-link.js';
import type { ByKind } from '../dialect.js';
import type { Executor } from './user-transaction.js';

type Link = Pick<SqlLink, 'kind' | 'nameOf' | 'ask'>;

const WHAT = 'identify the database of a transaction';

const PROBES: ByKind<(link: Link, execute: Executor) => Promise<boolean>> = {
  // An advisory lock belongs to one database, and ends with the transaction.
  async postgres(link, execute) {
    const key = randomInt(2 ** 48 - 1);
    // PostgreSQL nests comments. For MySQL and SQLite, the first `*/` ends this one, and `--` hides the rest.
    await execute(`SELECT 1 /* /* */ -- */, pg_try_advisory_xact_lock_shared(${key})\n`, []);
    const text = `SELECT 'held' WHERE NOT pg_try_advisory_xact_lock(${key})`;
    return (await link.ask({ what: WHAT, text, values: [] })).length > 0;
  },

  // A named lock belongs to the whole server, so its name includes the database.
  async mysql(link, execute) {
    const token = `interlock-${randomBytes(8).toString('hex')}-`;
    const lockIn = (database: string): string => `CONCAT_WS('', '${token}', CRC32(${database}))`;
    const schema = /^`(.*)`\.`/s.exec(link.nameOf(''))?.[1]?.replaceAll('``', '`') ?? '';
    const isUsed = (database: string): string => `IS_USED_LOCK(${lockIn(database)}) IS NOT NULL`;
    // Only MySQL and MariaDB execute a comment that starts with `!`.
    await execute(`SELECT 1 /*! , GET_LOCK(${lockIn('DATABASE()')}, 0) */`, []);
    try {
      // With the `schema` option, the tables are not in the default database of the link.
      const text = `SELECT 'held' FROM DUAL WHERE ${isUsed('DATABASE()')} OR ${isUsed('FROM_BASE64(?)')}`;
      const values = [Buffer.from(schema).toString('base64')];
      return (await link.ask({ what: WHAT, text, values })).length > 0;
    } finally {
      await execute(`SELECT 1 /*! , RELEASE_LOCK(${lockIn('DATABASE()')}) */`, []);
    }
  },
};

/** @throws the driver's error if the transaction rejects the statement, or that of the link */
export function isOnDatabaseOf(link: Link, execute: Executor): Promise<boolean> {
  return PROBES[link.kind](link, execute);
}
