/** Selects the database and schema of the lock tables. */

// Earlier releases ignored `?schema=` and most options beside a URL. Applying them to a running deployment would
// give old and new processes different lock tables, so existing tables take precedence.
import { createHash } from 'node:crypto';
import { BackendError } from '../../spi/backend-error.js';
import type { Clock } from '../../common/time/clock.js';
import { show } from '../../common/errors/errors.js';
import { within } from '../../common/time/timeouts.js';
import type { DriverOptions } from '../shared/connection/connection-options.js';
import { parametersOf } from '../shared/connection/connection-string.js';
import { cannotStart } from '../shared/sql/sql-error.js';
import { withoutLockSettings } from '../shared/sql/sql-settings.js';
import { mergeOptions, type PostgresConfig } from './connection-config.js';
import { RESPONSE_TIMEOUT_MS, withClient } from './connections.js';
import type { PostgresConnection } from './postgres-client.js';
import { refusalOf } from './postgres-error.js';
import { postgresNames, type PostgresNames } from './postgres-names.js';
import { noQueryTimeout, resolveParameters, type ConnectionParameters } from './driver-internals.js';

/** The database and schema of the lock tables. */
export interface LockLocation {
  /** Options for pg. */
  readonly options: DriverOptions;
  readonly names: PostgresNames;
  /**
   * Set if the options name another database than the URL, and theirs is used. {@link pinLocation} writes this marker
   * into the comment of the lock table, so that later starts make the same choice.
   */
  readonly pin?: string;
  /**
   * Set if the options' database has rejected the login, and the URL's is used instead. With this marker in its lock
   * table, a later start can choose the URL's database even if the other one does not respond.
   */
  readonly fallbackPin?: string;
}

type Warn = (message: string) => void;
type Prober = (options: DriverOptions, names: PostgresNames) => Promise<Probe>;

/** The result of connecting to a database and looking for the lock table. */
interface Probe {
  /** Set if the database rejected the login or does not exist. */
  readonly refusal?: BackendError;
  /** Whether a lock table exists that this user may write to. */
  readonly hasTables?: boolean;
  readonly mayCreate?: boolean;
  readonly comment?: string | null;
}

/**
 * The messages with which PgBouncer rejects a login. They are matched by text, because it has one SQLSTATE for all its
 * errors, including those that it relays. With `auth_type = any` it reports an unlisted database as a configuration
 * error.
 */
const POOLER_REJECTIONS =
  /requires a password|authentication failed|no such (?:database|user)|(?:database|role) ".*" does not exist|permission denied for database|bouncer config error/;

const PROBE = `SELECT json_build_object(
    'hasTables', has_schema_privilege(n.oid, 'USAGE') AND coalesce(has_table_privilege(c.oid, 'UPDATE'), false),
    'mayCreate', c.oid IS NULL AND has_schema_privilege(n.oid, 'CREATE'),
    'comment', obj_description(c.oid, 'pg_class'))::text
  FROM pg_namespace AS n LEFT JOIN pg_class AS c ON c.relnamespace = n.oid AND c.relname = $2 WHERE n.nspname = $1`;

/**
 * Decides where the locks are. Connects only if the URL and the options disagree, or the URL names a schema.
 *
 * @throws BackendError if a database that may have the tables cannot be inspected
 */
export async function locateLocks(
  config: PostgresConfig,
  names: PostgresNames,
  clock: Clock,
  warn: Warn,
): Promise<LockLocation> {
  const probe: Prober = (options, at) => probeDatabase(options, at, clock);
  const location = await selectDatabase(config, names, probe, warn);
  const parameters = parametersOf(config.url);
  const schema = parameters.get('schema') ?? parameters.get('currentSchema');
  // The URL's schema matters only if it is not "public", and no option has chosen a schema.
  if (!schema || schema === 'public' || names.schema !== 'public' || config.options['schema'] !== undefined)
    return location;
  const usual = await probe(location.options, names);
  if (usual.refusal) throw usual.refusal;
  // `fenceGuard()` and `migration()` cannot see the URL, and default to "public". That schema is therefore kept if it
  // has the tables, or if they can be created there and the URL's schema has none.
  const keepsDefault =
    usual.hasTables || (usual.mayCreate && !(await probe(location.options, { ...names, schema })).hasTables);
  if (!keepsDefault) return { ...location, names: postgresNames(schema, names.name) };
  warn(
    `The URL names the schema ${show(schema)}, but the lock tables are in "public". Set the schema option to "public" to confirm that; to use another schema, stop all instances before you set it.`,
  );
  return location;
}

/**
 * Records the choice of database by adding `pin` to the comment of the lock table. The choice then stands even if
 * another application later creates lock tables in the URL's database. Only the table's owner can set its comment.
 *
 * @returns whether it is recorded
 */
export async function pinLocation(
  connection: PostgresConnection,
  { lock }: PostgresNames,
  pin: string,
): Promise<boolean> {
  try {
    await connection.query(`DO $pin$ BEGIN
  LOCK TABLE ${lock} IN SHARE UPDATE EXCLUSIVE MODE;
  EXECUTE format('COMMENT ON TABLE ${lock} IS %L',
    replace(coalesce(obj_description('${lock}'::regclass, 'pg_class'), ''), '${pin}', '') || '${pin}');
END $pin$`);
    return true;
  } catch (error) {
    if (refusalOf(error) === undefined) throw error;
    return false;
  }
}

/**
 * Chooses between two readings of the configuration: the current one (`options`, `now`), and that of earlier releases
 * (`previous`, `before`). The current one wins, except in two cases:
 *
 * - They name the same database, but only the earlier login can use the lock tables.
 * - They name different databases, the earlier one has lock tables, and no pin has settled the choice.
 */
async function selectDatabase(
  config: PostgresConfig,
  names: PostgresNames,
  probe: Prober,
  warn: Warn,
): Promise<LockLocation> {
  const given = withoutLockSettings(config.options);
  const options = await mergeOptions(config.url, given);
  const legacy = legacyOptions(config, given);
  if (!legacy) return { options, names };
  const [now, before] = await Promise.all([resolveParameters(options), resolveParameters(legacy)]);
  // A login that falls back to the URL never gives up the TLS settings of the options.
  const fallback = { ...given, ...pickLogin(before), ...(Boolean(given['ssl']) && { ssl: now['ssl'] }) };
  const previous = config.wasUrlIgnored ? legacy : await mergeOptions(config.url, fallback);

  // Both readings name the same database, so only the login (user, password and TLS) is left to choose.
  if (describe(now) === describe(before)) {
    const differs = (name: string): boolean => Boolean(before[name]) && before[name] !== now[name];
    if (!differs('user') && !differs('password') && !(before['ssl'] && !now['ssl']))
      return { options, names };
    const preferred = await probe(options, names);
    if (preferred.hasTables || preferred.mayCreate) return { options, names };
    const other = await probe(previous, names);
    if (!other.hasTables && !other.mayCreate) return { options, names };
    warn(
      'The URL and the options of postgres() have different logins, and the preferred one cannot use the lock tables, so the other is used. Correct or remove `user`, `password` and `ssl`.',
    );
    return { options: previous, names };
  }

  // The readings name different databases. The current one is used if its lock table carries `pin` from an earlier
  // start, or if the earlier database has no lock tables.
  const pin = `[interlock overrides ${hashOf(before)}]`;
  const isSameServer = serverOf(now) === serverOf(before);
  const fallbackPin = `[interlock replaces ${hashOf(now)}]`;
  const requested = await probe(options, names).catch(async (error: unknown): Promise<Probe> => {
    // Earlier releases ignored this server, so it may never have been reachable. That must not fail the startup.
    if (!isSameServer) return {};
    // After PgBouncer has rejected one instance's login, it leaves the next ones without a response for 15 s. If the
    // rejected instance has left its `fallbackPin`, this one continues without that response.
    const earlier = await probe(previous, names).catch((): Probe => ({}));
    if (earlier.hasTables && earlier.comment?.includes(fallbackPin)) return {};
    throw error;
  });
  if (requested.comment?.includes(pin)) return { options, names };
  const conflict = `postgres() is configured for the database ${describe(now)}, but earlier releases use ${describe(before)} with these settings`;
  const remedy = 'Name the server and the database in one URL string, and in no option';
  // On the same server, the earlier database is also tried with the current login.
  const withNewLogin = await mergeOptions(config.url, { ...given, database: before.database });
  for (const candidate of isSameServer ? [previous, withNewLogin] : [previous]) {
    const { hasTables } = await probe(candidate, names).catch((cause: unknown) => {
      throw new BackendError(`${conflict}, which cannot be checked for lock tables. ${remedy}.`, 'unknown', {
        cause,
      });
    });
    if (!hasTables) continue;
    warn(
      `${conflict}. It has lock tables, so the locks stay there. ${remedy}; to move the locks, stop all instances first.`,
    );
    return { options: candidate, names, ...(requested.refusal && { fallbackPin }) };
  }
  return { options, names, pin };
}

/** Returns the options that earlier releases passed to pg, unless those named no database at all. */
function legacyOptions(
  { url, wasUrlIgnored }: PostgresConfig,
  given: DriverOptions,
): DriverOptions | undefined {
  if (url === undefined) return undefined;
  if (!wasUrlIgnored) return { ...given, connectionString: url };
  return given['host'] || process.env['PGHOST'] || process.env['PGDATABASE'] ? given : undefined;
}

function pickLogin({ host, port, database, user, password, ssl }: ConnectionParameters): DriverOptions {
  return { host, port, database, user, password, ssl };
}

function serverOf({ host, port }: ConnectionParameters): string {
  return `${host}:${port}`;
}

function describe(parameters: ConnectionParameters): string {
  return `${show(parameters.database)} at ${serverOf(parameters)}`;
}

function hashOf(parameters: ConnectionParameters): string {
  return createHash('sha256').update(describe(parameters)).digest('hex').slice(0, 16);
}

/**
 * Connects to a database and looks for the lock table. A rejected login or a missing database is returned as `refusal`.
 *
 * @throws BackendError for any other failure, which may be temporary, and so says nothing about the tables
 */
async function probeDatabase(
  options: DriverOptions,
  { schema, name }: PostgresNames,
  clock: Clock,
): Promise<Probe> {
  try {
    const values = [schema, `${name}_lock`];
    const { rows } = await withClient(options, clock, (client) =>
      within(
        clock,
        RESPONSE_TIMEOUT_MS,
        client.query({ text: PROBE, values, rowMode: 'array', query_timeout: noQueryTimeout(client) }),
      ),
    );
    const [[json = '{}'] = []] = rows as string[][];
    return JSON.parse(json) as Probe;
  } catch (error) {
    const reason = refusalOf(error);
    const server = `PostgreSQL at ${serverOf(await resolveParameters(options))}`;
    const refusal = cannotStart(server, error, reason, 'postgres');
    const isRejected =
      reason === 'password' ||
      reason === 'database' ||
      reason === 'permission' ||
      POOLER_REJECTIONS.test(refusal.message);
    if (isRejected) return { refusal };
    throw refusal;
  }
}
