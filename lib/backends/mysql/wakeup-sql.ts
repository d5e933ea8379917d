/** Statements and named locks of the MySQL wake-up connection. */

/** Short, because a session can outlive its process by this long. MySQL rounds it to whole seconds. */
export const SLEEP_MS = 900;

/** On MariaDB a statement timeout looks like a wake-up. MySQL treats that part as a comment. */
export const SET_UP = 'SET autocommit = 1 /*M! , max_statement_time = 0 */';
/** Overrides the server's default, because a holder read by this session is accepted as a grant. */
export const READS_COMMITTED = 'SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED';
/** Returns a row on Galera, whose nodes do not share named locks and may treat `KILL` as a write. */
export const CLUSTERED = `SHOW SESSION VARIABLES WHERE Variable_name = 'wsrep_on' AND Value = 'ON'`;

const NAME = 'interlock-sleep:';

/**
 * Returns the named lock (`GET_LOCK`) that identifies the wake-up connection of the lock service that created `owner`.
 * Undefined for owners in another format.
 */
export function wakeupNameOf(owner: string): string | undefined {
  const nonce = /~([0-9a-z]{1,40})-[^~-]*$/.exec(owner)?.[1];
  return nonce === undefined ? undefined : NAME + nonce;
}

/** Returns the named lock on which that connection, and no other, blocks. */
export function blockerNameOf(sleepName: string): string {
  return `${sleepName}:night`;
}

/** Acquires a named lock without waiting. */
export const TRY_NAMED_LOCK = 'SELECT 1 FROM DUAL WHERE GET_LOCK(?, 0)';

/** {@link wakeupNameOf} as an SQL expression. */
export function wakeupNameSql(owner: string): string {
  return `CONCAT(_ascii'${NAME}', LEFT(SUBSTRING_INDEX(SUBSTRING_INDEX(${owner}, _ascii'~', -1), _ascii'-', 1), 40))`;
}

/**
 * Interrupts the sleep with that name. The server resolves the name itself, so a stale connection ID can never hit
 * another session.
 */
export function wakeSql(name: string): string {
  return `KILL QUERY IS_USED_LOCK(${name})`;
}
