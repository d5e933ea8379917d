/** Settles the database of the lock tables, where the arguments of `postgres()` have a second reading. */
import { createHash } from 'node:crypto';
import { show } from '../../common/errors/errors.js';
import type { Clock } from '../../common/time/clock.js';
import { within } from '../../common/time/timeouts.js';
import { BackendError } from '../../spi/backend-error.js';
import type { DriverOptions } from '../shared/connection/connection-options.js';
import { differingPart } from '../shared/connection/place.js';
import { cannotStart } from '../shared/sql/sql-error.js';
import { withoutLockSettings } from '../shared/sql/sql-settings.js';
import { mergeOptions, type PostgresConfig } from './connection-config.js';
import { addressOf, RESPONSE_TIMEOUT_MS, withClient } from './connections.js';
import { noQueryTimeout, resolveParameters } from './driver-internals.js';
import { refusalOf } from './postgres-error.js';
import type { PostgresNames } from './postgres-names.js';

interface Probe {
  /** Set if the database rejected the login or does not exist. */
  readonly isRejected?: boolean;
  /** Whether a lock table exists that this user may write to. */
  readonly hasTables?: boolean;
  readonly mayCreate?: boolean;
  readonly comment?: string | null;
  /** Equal for two addresses of one database, such as those of a pooler and its server. */
  readonly id?: string;
}

const PROBE = `SELECT json_build_object(
    'hasTables', has_schema_privilege(n.oid, 'USAGE') AND coalesce(has_table_privilege(c.oid, 'UPDATE'), false),
    'mayCreate', c.oid IS NULL AND has_schema_privilege(n.oid, 'CREATE'),
    'comment', obj_description(c.oid, 'pg_class'),
    'id', current_database() || extract(epoch FROM pg_postmaster_start_time()))::text
  FROM pg_namespace AS n LEFT JOIN pg_class AS c ON c.relnamespace = n.oid AND c.relname = $2 WHERE n.nspname = $1`;

/** PgBouncer has one SQLSTATE for all its errors, including those that it relays, so these are matched by text. */
const POOLER_REJECTIONS =
  /requires a password|authentication failed|no such (?:database|user)|(?:database|role) ".*" does not exist|permission denied for database|bouncer config error/;

/**
 * Returns the options for pg. Connects only if there is a second reading.
 *
 * @throws BackendError if that reading has other lock tables, or cannot be inspected
 */
export async function locateLocks(
  config: PostgresConfig,
  names: PostgresNames,
  clock: Clock,
): Promise<DriverOptions> {
  const options = await mergeOptions(config.url, withoutLockSettings(config.options));
  await assertOneDatabase(config, options, (at) => probe(at, names, clock));
  return options;
}

/**
 * Given the same arguments, pg itself would connect by the URL alone or by the options alone, with the environment and
 * its defaults. If that database has lock tables, the instances of 0.13 lock there, and their data is there too.
 */
async function assertOneDatabase(
  { url, options: all, isConnectionString }: PostgresConfig,
  options: DriverOptions,
  look: (options: DriverOptions) => Promise<Probe>,
): Promise<void> {
  const given = withoutLockSettings(all);
  const hasServer = isConnectionString || given['host'] || process.env['PGHOST'] || process.env['PGDATABASE'];
  if (url === undefined || !hasServer) return;
  const alone = { ...given, ...(isConnectionString && { connectionString: url }) };
  const [ours, theirs] = await Promise.all([resolveParameters(options), resolveParameters(alone)]);
  const part = differingPart(ours, theirs) ?? (ours['user'] !== theirs['user'] && 'user');
  if (!part) return;
  const own = await look(options);
  if (part === 'user' && (own.isRejected || own.hasTables || own.mayCreate)) return;
  // If 0.13 has preferred our database to that one, the comment of the lock table says so.
  const place = `${show(theirs['database'])} at ${String(theirs['host'])}:${String(theirs['port'])}`;
  const hash = createHash('sha256').update(place).digest('hex').slice(0, 16);
  if (own.comment?.includes(`[interlock overrides ${hash}]`)) return;
  // On the same server, the other database is also tried with our login.
  const database = part === 'database' && theirs['database'];
  for (const other of database ? [alone, await mergeOptions(url, { ...given, database })] : [alone]) {
    const { hasTables, id } = await look(other);
    if (hasTables && (id !== own.id || !own.hasTables))
      throw new BackendError(
        `The arguments of postgres() name the ${part} ${show(ours[part])}, but pg itself would read ${show(theirs[part])}, which has lock tables. Pass one URL string that names the place where running instances hold their locks, and no option for it.`,
        'denied',
      );
  }
}

/** @throws BackendError for a failure that may be temporary, and so says nothing about the tables */
async function probe(options: DriverOptions, { schema, name }: PostgresNames, clock: Clock): Promise<Probe> {
  try {
    const query = { text: PROBE, values: [schema, `${name}_lock`], rowMode: 'array' as const };
    const { rows } = await withClient(options, clock, (client) =>
      within(clock, RESPONSE_TIMEOUT_MS, client.query({ ...query, query_timeout: noQueryTimeout(client) })),
    );
    return JSON.parse((rows as string[][])[0]?.[0] ?? '{}') as Probe;
  } catch (error) {
    const reason = refusalOf(error);
    const refusal = cannotStart(`PostgreSQL at ${addressOf(options)}`, error, reason, 'postgres');
    const isRejected = reason === 'password' || reason === 'database' || reason === 'permission';
    if (isRejected || POOLER_REJECTIONS.test(refusal.message)) return { isRejected: true };
    throw refusal;
  }
}
