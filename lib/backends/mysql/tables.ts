/** The definitions of the MySQL lock tables. */
import type { MysqlNames } from './mysql-names.js';

/** A queue entry expires after this long without a heartbeat. */
export const WAITER_TTL_US = 1_000_000;

/** Keys and owners are ASCII and compared bytewise. */
const TEXT = (length: number): string => `VARCHAR(${length}) CHARACTER SET ascii COLLATE ascii_bin`;

/** A table definition, used to create a table and to upgrade an older one. */
export interface Table {
  readonly name: string;
  /**
   * Column types by name. A new column needs a default that suits the stored rows and those that the previous release
   * writes. Existing columns are never changed or dropped.
   */
  readonly columns: Readonly<Record<string, string>>;
  readonly keys?: readonly string[];
}

const KEY = `${TEXT(512)} NOT NULL`;
const OWNER = `${TEXT(128)} NOT NULL`;
const TIME = 'BIGINT NOT NULL';
const MODE = 'CHAR(1) CHARACTER SET ascii COLLATE ascii_bin NOT NULL';
const FLAG = 'TINYINT NOT NULL DEFAULT 0';

/**
 * Times are microseconds since 1970 UTC, independent of the session's time zone.
 *
 * - `lock`: one row per key, with its exclusive holder. Every operation on a key locks this row first.
 * - `holder`: shared and semaphore holders. Their summary replaces the owner in the lock row.
 * - `waiter`: the wait queue.
 * - `gone`: tombstones of abandoned owners, whose late claims are rejected.
 * - `floor`: the highest fencing token of any swept row.
 *
 * A lease ends at `lease_until`, and its key stays closed until `closed_until`, which is later under a lock delay.
 * `lingers` marks a released lease that keeps the key closed, and `released` is the last owner that released the key.
 *
 * A lock is `crowded` (contended) while its key has holders, waiters or recent tombstones; otherwise those tables need
 * not be read. The fast path could not read them: an UPDATE's subquery runs before the row is locked.
 */
export function tablesOf({ lock, holder, waiter, gone, floor }: MysqlNames): readonly Table[] {
  const withLock = `FOREIGN KEY (\`key\`) REFERENCES ${lock} (\`key\`) ON DELETE CASCADE`;
  return [
    {
      name: lock,
      columns: {
        key: `${KEY} PRIMARY KEY`,
        fence: 'BIGINT NOT NULL',
        owner: `${TEXT(128)} NULL`,
        lease_until: `${TIME} DEFAULT 0`,
        closed_until: `${TIME} DEFAULT 0`,
        lingers: FLAG,
        released: `${TEXT(128)} NULL`,
        crowded: FLAG,
      },
    },
    {
      name: holder,
      columns: {
        key: KEY,
        owner: OWNER,
        mode: MODE,
        take: 'INT NOT NULL',
        permits: 'INT NOT NULL',
        fence: 'BIGINT NOT NULL',
        lease_until: TIME,
        closed_until: TIME,
        lingers: FLAG,
      },
      keys: ['PRIMARY KEY (`key`, owner)', withLock],
    },
    {
      name: waiter,
      columns: {
        key: KEY,
        owner: OWNER,
        ticket: 'BIGINT NOT NULL AUTO_INCREMENT UNIQUE',
        mode: MODE,
        take: 'INT NOT NULL',
        permits: 'INT NOT NULL',
        seen_at: TIME,
      },
      keys: ['PRIMARY KEY (`key`, owner)', withLock],
    },
    {
      name: gone,
      columns: { key: KEY, owner: OWNER, until: TIME },
      keys: ['PRIMARY KEY (`key`, owner)', 'KEY (until)'],
    },
    { name: floor, columns: { one: 'TINYINT NOT NULL PRIMARY KEY', fence: 'BIGINT NOT NULL' } },
  ];
}

/** Returns the statements that create missing tables. */
export function tables(names: MysqlNames): readonly string[] {
  return [
    ...tablesOf(names).map(createTable),
    `INSERT IGNORE INTO ${names.floor} (one, fence) VALUES (1, 0)`,
  ];
}

function createTable({ name, columns, keys = [] }: Table): string {
  const parts = [...Object.entries(columns).map(([column, type]) => columnOf(column, type)), ...keys];
  return `CREATE TABLE IF NOT EXISTS ${name} (
  ${parts.join(',\n  ')}
) ENGINE = InnoDB`;
}

/** Returns a column definition. */
export function columnOf(name: string, type: string): string {
  return `${name === 'key' ? '`key`' : name} ${type}`;
}
