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

/** Normalizes any library's spelling of an isolation level. Undefined stands for the database's default. */
export function levelOf(isolation: unknown): string | undefined {
  return typeof isolation === 'string' ? isolation.toLowerCase().replaceAll(/[^a-z]/g, '') : undefined;
}

/**
 * Whether all reads see the data as of the first one, and nothing refuses a decision that is based on old data.
 * PostgreSQL refuses it at `SERIALIZABLE`. On MySQL, `StaleReadGuard` decides.
 */
export function allowsStaleReads(dialect: Dialect, isolation: unknown): boolean {
  if (dialect === 'postgres') return levelOf(isolation) === 'repeatableread';
  return dialect === 'mongodb' || levelOf(isolation) === 'snapshot';
}

/** The SQLSTATEs of errors that prove a refusal. Those of connections, shutdowns and internal faults prove nothing. */
const REFUSAL = /^(?!08|57P|58|40003)(?:[0-5][0-9A-Z]{4}|P0\d{3})$/;
/** Prisma's codes for values that are too long, violated constraints, missing tables and columns, and conflicts. */
const PRISMA_REFUSAL = /^P20(?:00|02|03|04|11|21|22|34)$/;
/** A deadlock, a full lock table, and a conflict under MariaDB's snapshot isolation. */
const MYSQL_ROLLBACK = /^(?:1213|1206|1020|P2034)$/;

/** Whether the server refused the statement, so that it has had no effect. */
export function isRefusal(error: unknown): boolean {
  return valuesOf(error, CODES).some((code) => REFUSAL.test(code) || PRISMA_REFUSAL.test(code));
}

/** Whether the error is PostgreSQL's, with any SQLSTATE. The server then answers a later COMMIT with a rollback. */
export function isPostgresError(error: unknown): boolean {
  return (
    isRefusal(error) ||
    valuesOf(error, ['originalCode', 'sqlState', 'routine']).length > 0 ||
    // Prisma's native engine reports the errors that it has no code for only as text.
    valuesOf(error, ['message']).some((message) => message.includes('PostgresError {'))
  );
}

/** Whether pg (`query_timeout`) or mysql2 (`timeout`) has stopped waiting for a statement, which keeps running. */
export function isDriverTimeout(error: unknown): boolean {
  return valuesOf(error, ['message']).some((message) => /Query (?:read|inactivity) timeout/.test(message));
}

/** Whether MySQL has rolled back the whole transaction, so that later statements commit by themselves. */
export function isMysqlRollback(error: unknown): boolean {
  return valuesOf(error, CODES).some((code) => MYSQL_ROLLBACK.test(code));
}

const CODES = ['code', 'sqlState', 'errno', 'originalCode'];
/** The properties in which libraries keep the driver's error. */
const CAUSES = ['cause', 'driverError', 'original', 'meta', 'driverAdapterError'];

/** Collects these properties from an error and its causes. */
function valuesOf(error: unknown, names: readonly string[], depth = 4): string[] {
  if (!isObject(error) || depth === 0) return [];
  const read = (name: string): unknown => Reflect.get(error, name);
  const own = names.map(read).filter((value) => typeof value === 'string' || typeof value === 'number');
  return [...own.map(String), ...CAUSES.flatMap((name) => valuesOf(read(name), names, depth - 1))];
}
