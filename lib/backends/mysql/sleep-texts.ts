/** Short, because a session may outlive its process for so long. MySQL takes whole seconds. */
export const SLEEP_MS = 900;

/** On MariaDB a limit for statements looks as if somebody had ended it. MySQL takes that for a comment. */
export const SET_UP = 'SET autocommit = 1 /*M! , max_statement_time = 0 */';
/** Whatever the server's default is: a lock that is read may be taken for granted. */
export const READS_COMMITTED = 'SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED';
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
  return `CONCAT(_ascii'${NAME}', LEFT(SUBSTRING_INDEX(SUBSTRING_INDEX(${owner}, _ascii'~', -1), _ascii'-', 1), 40))`;
}

/**
 * Ends the sleep of a name. Whichever server this comes to looks for the session by itself, and finds one that has the lock,
 * or none: so there is no number that could be of somebody else's by now.
 */
export function wakeText(name: string): string {
  return `KILL QUERY IS_USED_LOCK(${name})`;
}
