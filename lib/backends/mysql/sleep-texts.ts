/** Short, because a session may outlive its process for so long. MySQL takes whole seconds. */
export const SLEEP_MS = 900;
/**
 * To sleep is to wait for a lock by name that a connection of the same process has. It is not `SLEEP()`: on MariaDB all who
 * do that share one mutex, and a `KILL` that finds it taken may hold the whole server up for two seconds. Ended by somebody
 * it fails on MySQL, and finds a row on MariaDB; when the time is over it finds none.
 */
export const SLEEP = `SELECT 1 INTO @interlock_sleeps FROM DUAL WHERE GET_LOCK(?, ${SLEEP_MS / 1_000}) IS NULL /* interlock: until a lock comes free */`;

/** On MariaDB a limit for statements looks as if somebody had ended it. MySQL takes that for a comment. */
export const NO_LIMIT = 'SET @interlock_sleeps = 1 /*M! , max_statement_time = 0 */';
/** Finds a row in a Galera cluster: its nodes do not know each other's locks by name, and some take `KILL` for a change. */
export const CLUSTERED = `SHOW SESSION VARIABLES WHERE Variable_name = 'wsrep_on' AND Value = 'ON'`;

const NAME = 'interlock-sleep:';

/**
 * The lock by name (`GET_LOCK`) that a sleeping session has: of the one lock service that made the owner, and of nobody
 * else. Undefined for an owner that was made in another way.
 */
export function sleepNameOf(owner: string): string | undefined {
  const nonce = /~([0-9a-z]{1,40})-[^~-]*$/.exec(owner)?.[1];
  return nonce === undefined ? undefined : NAME + nonce;
}

/** The one that is waited for: by whoever has that name, and by nobody else. */
export function nightOf(sleepName: string): string {
  return `${sleepName}:night`;
}

/** Takes a name, unless another session has it. */
export const NAMED = 'SELECT 1 FROM DUAL WHERE GET_LOCK(?, 0)';

/** The same as {@link sleepNameOf}, worked out by the server. */
export function sleepNameIn(owner: string): string {
  return `CONCAT('${NAME}', LEFT(SUBSTRING_INDEX(SUBSTRING_INDEX(${owner}, '~', -1), '-', 1), 40))`;
}

/**
 * Ends the sleep of a name. Whichever server this comes to looks for the session by itself, and finds one that has the lock,
 * or none: so there is no number that could be of somebody else's by now.
 */
export function wakeText(name: string): string {
  return `KILL QUERY IS_USED_LOCK(${name})`;
}
