/**
 * Force-releases a PostgreSQL lock in two transactions. Guards share the row, and PostgreSQL admits new ones while a
 * request waits for it, so a single transaction could wait forever behind overlapping guards.
 */
import type { HolderId } from '../../spi/lock-backend.js';
import { latest } from '../../storage/sql/postgres/latest.js';
import { WITH_LOCK_TIMEOUT } from '../../storage/sql/postgres/lock-timeout.js';
import type { PostgresNames } from './postgres-names.js';
import { notification } from './reply-notifications.js';
import { FREED } from './tables.js';

/** Sends a statement and the notifications in its reply, and returns the rest. */
type Send = (text: string, values: readonly string[]) => Promise<readonly string[]>;

const LIMITED = `limited AS MATERIALIZED (SELECT true AS applied ${WITH_LOCK_TIMEOUT})`;
const IS_LIMITED = '(SELECT applied FROM limited)';

/** Returns false if there was no such holder. */
export async function evict(
  send: Send,
  names: PostgresNames,
  key: string,
  only?: HolderId,
): Promise<boolean> {
  const [owners = ''] = await send(endLeases(names), [key, only?.owner ?? '', String(only?.fence ?? 0)]);
  if (owners === '') return false;
  try {
    await send(removeLeases(names), [key, owners]);
    await send(wakeWaiters(names), [key]);
  } catch {
    // The leases have expired, so a waiter acquires the key at its next poll after the open guards have ended.
  }
  return true;
}

/** An ordinary update, which guards admit. No renewal or new guard succeeds after it. Returns the owners. */
function endLeases({ lock, holder }: PostgresNames): string {
  const end = (table: string): string => `
  UPDATE ${table} AS t SET lease_until = least(t.lease_until, now()), closed_until = now()
   WHERE ${IS_LIMITED} AND t.key = $1::text AND t.closed_until > clock_timestamp()
     AND ($2::text = '' OR t.owner = $2::text AND t.fence = $3::bigint)
  RETURNING t.owner, t.channel`;
  return `
WITH ${LIMITED}, alone AS (${end(lock)}), together AS (${end(holder)})
SELECT concat(string_agg(e.owner, ' '), string_agg(${notification('e.channel', "'!' || e.owner")}, ''))
  FROM (SELECT * FROM alone UNION ALL SELECT * FROM together) AS e`;
}

/** Waits for the open guards. A holder that has acquired the key meanwhile is left alone. */
function removeLeases({ lock, holder }: PostgresNames): string {
  const ended = `${IS_LIMITED} AND t.key = $1::text AND t.owner = ANY (string_to_array($2::text, ' '))
     AND t.closed_until <= clock_timestamp()`;
  return `
WITH ${LIMITED}, alone AS (UPDATE ${lock} AS t SET ${FREED} WHERE ${ended})
DELETE FROM ${holder} AS t WHERE ${ended}`;
}

function wakeWaiters({ lock, clean_up: cleanUp }: PostgresNames): string {
  return `
WITH ${LIMITED}
SELECT concat(${cleanUp}($1::text)) FROM (
  SELECT t.key FROM limited, ${lock} AS t ${latest('t', '$1::text')} FOR NO KEY UPDATE OF t) AS locked`;
}
