/** What a database does to a transaction at each isolation level, and after an error. */
import { isObject } from '../../../common/reflection.js';

export type Dialect = 'postgres' | 'mysql' | 'mongodb' | 'other';

/** @param name a library's name for the database */
export function dialectOf(name: unknown): Dialect {
  if (typeof name !== 'string') return 'other';
  if (/^pg|postgres|cockroach/i.test(name)) return 'postgres';
  if (/mysql|maria/i.test(name)) return 'mysql';
  return /mongo/i.test(name) ? 'mongodb' : 'other';
}

/**
 * Whether all reads see the data as of the first one.
 *
 * @param isolation in any library's spelling; undefined for the database's factory default
 */
export function readsFromSnapshot(dialect: Dialect, isolation: unknown): boolean {
  const level = typeof isolation === 'string' ? isolation.toLowerCase().replaceAll(/[^a-z]/g, '') : undefined;
  // At SERIALIZABLE, MySQL locks the current rows.
  if (dialect === 'mysql') return level === undefined || level === 'repeatableread';
  if (dialect === 'postgres') return level === 'repeatableread' || level === 'serializable';
  return dialect === 'mongodb' || level === 'snapshot';
}

/** The SQLSTATEs of errors that prove a refusal. Those of connections, shutdowns and internal faults prove nothing. */
const REFUSAL = /^(?!08|57P|58|40003)(?:[0-5][0-9A-Z]{4}|P0\d{3})$/;
/** Prisma's codes for violated constraints and for conflicts. */
const PRISMA_REFUSAL = /^P20(?:02|03|04|11|34)$/;
/** A deadlock, and a conflict under MariaDB's snapshot isolation. */
const MYSQL_ROLLBACK = /^(?:1213|1020|P2034)$/;

/** Whether the server refused the statement. PostgreSQL then answers a later COMMIT with a rollback. */
export function isRefusal(error: unknown): boolean {
  return codesOf(error).some((code) => REFUSAL.test(code) || PRISMA_REFUSAL.test(code));
}

/** Whether MySQL has rolled back the whole transaction, so that later statements commit by themselves. */
export function isMysqlRollback(error: unknown): boolean {
  return codesOf(error).some((code) => MYSQL_ROLLBACK.test(code));
}

const CODES = ['code', 'sqlState', 'errno', 'originalCode'];
/** The properties in which libraries keep the driver's error. */
const CAUSES = ['cause', 'driverError', 'original', 'meta', 'driverAdapterError'];

function codesOf(error: unknown, depth = 4): string[] {
  if (!isObject(error) || depth === 0) return [];
  const read = (name: string): unknown => Reflect.get(error, name);
  const own = CODES.map(read).filter((code) => typeof code === 'string' || typeof code === 'number');
  return [...own.map(String), ...CAUSES.flatMap((name) => codesOf(read(name), depth - 1))];
}
