/** PostgreSQL diagnostics for the CLI: performance warnings and the migration that a database still needs. */
import { systemClock } from '../../common/time/clock.js';
import type { SqlLockSettings } from '../shared/sql/sql-settings.js';
import { cannotStart } from '../shared/sql/sql-error.js';
import { postgresConfig } from './connection-config.js';
import { locateLocks } from './lock-location.js';
import { addressOf, withClient } from './connections.js';
import { differenceOf } from './migration.js';
import { originOf } from './moved-functions.js';
import { type PostgresClient, rowsOf } from './postgres-client.js';
import { refusalOf } from './postgres-error.js';
import { postgresNames, type PostgresNames } from './postgres-names.js';
import { describeChanges, migrationAdvice } from './skipped-changes.js';
import { pendingChanges, type TableChange } from './table-changes.js';

type TableLocation = Pick<SqlLockSettings, 'name'> & { readonly schema?: string };

/** The age, in transactions, from which a snapshot is reported. */
const MIN_SNAPSHOT_AGE = 1_000;

/** Selects whatever prevents the removal of dead row versions in this database, with its age and a remedy. */
const VACUUM_BLOCKERS = `
SELECT format('process %s (%s) has a transaction open', pid, concat_ws(', ', usename, nullif(application_name, ''))) AS who,
       greatest(age(backend_xid), age(backend_xmin)) AS age, xact_start AS since, format('SELECT pg_terminate_backend(%s)', pid) AS remedy
  FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_type <> 'autovacuum worker'
UNION ALL
SELECT format('the replication slot "%s" %s', slot_name, CASE WHEN active THEN 'is lagging' ELSE 'is not used' END),
       age(xmin), NULL, format('SELECT pg_drop_replication_slot(%L), unless a replica needs it', slot_name) FROM pg_replication_slots
UNION ALL
SELECT format('%s has prepared the transaction "%s" and not ended it', owner, gid), age(transaction), prepared,
       format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts WHERE database = current_database()`;

/** Returns warnings about conditions that slow locks down. */
export function warningsAt(url: string, given: TableLocation): Promise<readonly string[]> {
  return withDatabase(url, given, async (client, names) => {
    const [oldest] = await rowsOf(
      client,
      `SELECT who, age, to_char(since, 'YYYY-MM-DD HH24:MI:SS TZ'), remedy FROM (${VACUUM_BLOCKERS}) AS k WHERE age >= ${MIN_SNAPSHOT_AGE} ORDER BY age DESC LIMIT 1`,
    );
    const warnings: string[] = [];
    if (oldest) {
      const [who = '', age = '', since, remedy = ''] = oldest;
      warnings.push(
        `${who}${since ? ` since ${since}` : ''}: this makes the server retain old row versions of the last ${age} transactions, which slows locks down; end it: ${remedy}`,
      );
    }
    const [[hidden = '0'] = []] = await rowsOf(
      client,
      `SELECT count(*)::text FROM pg_stat_activity WHERE datname = current_database() AND backend_type IS NULL`,
    );
    if (hidden !== '0')
      warnings.push(
        `${hidden} connections of other users could not be inspected and may retain old row versions: GRANT pg_read_all_stats TO this user`,
      );
    const changes = await changesOf(client, names);
    if (changes.length > 0) warnings.push(`${describeChanges(changes)}: ${migrationAdvice(names, changes)}`);
    const [orm] = await rowsOf(
      client,
      `SELECT relname::text FROM pg_class WHERE relname IN ('_prisma_migrations', '__drizzle_migrations')`,
    );
    if (orm && names.schema === 'public')
      warnings.push(
        'the lock tables are in the schema "public", where Prisma reports them as drift and drizzle-kit push offers to drop them: use a dedicated schema, or exclude them in the ORM',
      );
    return warnings;
  });
}

/** Returns the DDL for the objects that the database lacks; '' if it has them all. */
export function differenceAt(url: string, given: TableLocation): Promise<string> {
  return withDatabase(url, given, async (client, names) => {
    const found = await rowsOf(
      client,
      `SELECT format('"%s"."%s"', n.nspname, o.name) FROM (
         SELECT relnamespace AS place, relname AS name FROM pg_class UNION SELECT pronamespace, proname FROM pg_proc
       ) AS o JOIN pg_namespace AS n ON n.oid = o.place WHERE n.nspname = $1`,
      [names.schema],
    );
    const has = new Set(found.map(([name]) => name));
    const [[isMoved] = []] = await rowsOf(client, `SELECT (${originOf(names)} IS NOT NULL)::text`);
    const isDue = isMoved === 'true' || (await changesOf(client, names)).length > 0;
    return differenceOf(names, (name) => has.has(name), isDue);
  });
}

async function changesOf(client: PostgresClient, names: PostgresNames): Promise<readonly TableChange[]> {
  const [[changes = '[]'] = []] = await rowsOf(client, `SELECT ${pendingChanges(names)}::text`);
  return JSON.parse(changes) as readonly TableChange[];
}

/** Connects as the backend would, and passes `work` the names that the backend would use. */
function withDatabase<T>(
  url: string,
  given: TableLocation,
  work: (client: PostgresClient, names: PostgresNames) => Promise<T>,
): Promise<T> {
  const config = postgresConfig(url, given);
  const names = postgresNames(given.schema, given.name);
  return config.diagnostics.connect({ report: () => undefined }, async () => {
    const options = await locateLocks(config, names, systemClock);
    return withClient(options, systemClock, (client) => work(client, names)).catch((error: unknown) => {
      throw cannotStart(`PostgreSQL at ${addressOf(options)}`, error, refusalOf(error), 'postgres');
    });
  });
}
