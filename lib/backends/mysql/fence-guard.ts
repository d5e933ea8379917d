/** Builds the MySQL condition that rejects writes from a stale lock holder. */
import { serverKeyOf, type GuardedLease, type GuardSettings } from '../shared/sql/guarded-lease.js';
import { mysqlNames } from './mysql-names.js';
import { coerceOptions } from '../../common/input/option-values.js';

const ALIAS = '`held`';

/** Location of the lease's lock. */
export interface MysqlGuardSettings extends GuardSettings {
  /** As given to `mysql()`. Default: the database of the connection. */
  readonly schema?: string;
}

/**
 * Returns an SQL condition that is true while the lease is valid by the database's clock. Use it in the
 * database that stores the locks: a stale holder's `UPDATE … WHERE … AND <condition>` changes nothing.
 *
 * In a transaction it also blocks other acquisitions until the transaction ends. A renewal waits for the open
 * transactions, so end each within three seconds and before the release. Use READ COMMITTED: under REPEATABLE READ,
 * guarding a shared or semaphore lease blocks this key and adjacent ones, and MariaDB 11.6 or newer fails
 * with error 1020 if the lease was renewed after the transaction's first read.
 *
 * The string contains no placeholders, `?` or `:`, so any query builder accepts it unchanged.
 *
 * @param lease a lease on one key, or its key and fencing token
 * @throws LockKeyError, LockConfigurationError if the key or a name is invalid
 *
 * @example
 * await connection.execute(`UPDATE orders SET state = 'paid' WHERE id = ? AND ${fenceGuard(lease)}`, [id]);
 */
export function fenceGuard(lease: GuardedLease, settings: MysqlGuardSettings = {}): string {
  settings = coerceOptions(settings);
  const { lock, holder } = mysqlNames(settings.schema, settings.name);
  const key = serverKeyOf(lease, settings);
  const literal = `CONVERT(x'${Buffer.from(key, 'ascii').toString('hex')}' USING 'ascii') COLLATE 'ascii_bin'`;
  const now = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
  // A range, because an equality lookup keeps the row locked even if the rest fails, as it does for shared leases.
  const inRange = `${column('key')} >= ${literal} AND ${column('key')} <= ${literal}`;
  const mine = `${column('fence')} = ${BigInt(lease.fence)} AND ${column('lingers')} = 0 AND ${column('lease_until')} > ${now}`;
  return (
    `(EXISTS (SELECT 1 FROM ${lock} AS ${ALIAS} FORCE INDEX (PRIMARY) WHERE ${inRange} AND ${mine} AND ${column('owner')} IS NOT NULL LOCK IN SHARE MODE)` +
    ` OR EXISTS (SELECT 1 FROM ${holder} AS ${ALIAS} WHERE ${column('key')} = ${literal} AND ${mine} LOCK IN SHARE MODE))`
  );
}

/** Quoted and qualified: TypeORM rewrites any bare word that matches an entity property. */
function column(name: string): string {
  return `${ALIAS}.\`${name}\``;
}
