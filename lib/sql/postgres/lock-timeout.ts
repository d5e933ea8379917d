import { SET_BY_INDEX } from './planner-settings.js';

/**
 * Waiting for a row that somebody has locked ends before the caller gives up, and then it is certain that nothing was
 * done. A limit of the user's own is left as it is.
 */
const LIMIT_MS = 800;

/** In a function. */
export const LOCK_TIMEOUT = `
  IF current_setting('lock_timeout') = '0' THEN
    PERFORM set_config('lock_timeout', '${LIMIT_MS}', true);
  END IF;`;

/**
 * In a function that has rows of many keys locked: whoever wants one of them waits as well, and no longer than that,
 * whatever limit the user has. With the usual one a single guarded transaction cost a process all leases of a second.
 */
export const SHORT_LOCK_TIMEOUT = `
  PERFORM set_config('lock_timeout', '50', true);`;

/** Behind a SELECT of one row: before that row is made. For connections that were not set up for the locks. */
export const WITH_LOCK_TIMEOUT = `FROM (
  SELECT CASE WHEN current_setting('lock_timeout') = '0' THEN set_config('lock_timeout', '${LIMIT_MS}', true) END, ${SET_BY_INDEX}
) AS limited`;

/** For the rest of a transaction, whatever limit the user has. */
export const SET_LOCAL_LOCK_TIMEOUT = `SET LOCAL lock_timeout = '${LIMIT_MS}ms'`;

/** For all that a connection will do. */
export const SET_LOCK_TIMEOUT = `SET lock_timeout = '${LIMIT_MS}ms'`;
