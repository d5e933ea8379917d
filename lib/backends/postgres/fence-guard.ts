/** Builds the PostgreSQL condition that rejects writes from a stale lock holder. */
import { serverKeyOf, type GuardedLease, type GuardSettings } from '../shared/sql/guarded-lease.js';
import { guardTriggerName } from './guards.js';
import { postgresNames } from './postgres-names.js';
import { coerceOptions } from '../../common/input/option-values.js';

/** Location of the lease's lock. */
export interface PostgresGuardSettings extends GuardSettings {
  /** As given to `postgres()`. */
  readonly schema: string | undefined;
}

/**
 * Returns an SQL condition that is true while the lease is valid by the database's clock. Use it in the
 * database that stores the locks: a stale holder's `UPDATE … WHERE … AND <condition>` changes nothing.
 *
 * In a transaction it also blocks the release and other acquisitions until the transaction ends, so the next
 * holder cannot change data read under the guard. Renewals continue. At isolation levels above READ COMMITTED
 * it does not see those made after the transaction began, and so turns false when the earlier TTL ends.
 *
 * The string contains no placeholders, `?` or `:`, so any query builder accepts it unchanged.
 *
 * @param lease a lease on one key, or its key and fencing token
 * @throws LockKeyError, LockConfigurationError if the schema is missing, or the key or a name is invalid
 *
 * @example
 * const guard = fenceGuard(lease, { schema: 'locks' });
 * await client.query(`UPDATE orders SET state = 'paid' WHERE id = $1 AND ${guard}`, [id]);
 */
export function fenceGuard(lease: GuardedLease, settings: PostgresGuardSettings): string {
  settings = coerceOptions({ ...settings });
  const names = postgresNames(settings.schema, settings.name);
  const { lock, holder } = names;
  const key = serverKeyOf(lease, settings);
  // Columns are quoted and qualified: TypeORM rewrites any bare word that matches an entity property.
  const mine = `"held"."key" = (${literal(key)}) COLLATE "C" AND "held"."fence" = ${BigInt(lease.fence)} AND NOT "held"."lingers" AND "held"."lease_until" > clock_timestamp()`;
  const exclusive = (mode: string): string =>
    `EXISTS (SELECT 1 FROM ${lock} AS "held" WHERE ${mine} AND "held"."owner" IS NOT NULL FOR ${mode})`;
  // Only the trigger makes every change of owner respect the weaker lock, which admits renewals.
  const hasTrigger = `EXISTS (SELECT 1 FROM "pg_catalog"."pg_trigger" AS "held" WHERE "held"."tgrelid" = CAST('${lock}' AS regclass) AND "held"."tgname" = '${guardTriggerName(names)}' AND "held"."tgenabled" IN ('O', 'A'))`;
  return (
    `(CASE WHEN ${hasTrigger} THEN ${exclusive('KEY SHARE')} ELSE ${exclusive('SHARE')} END` +
    ` OR EXISTS (SELECT 1 FROM ${holder} AS "held" WHERE ${mine} FOR KEY SHARE))`
  );
}

/** Quotes a validated key without colons, which some query builders parse as parameters. */
function literal(key: string): string {
  return key
    .split(':')
    .map((part) => `'${part}'`)
    .join(' || chr(58) || ');
}
