/** SQL that bounds how long PostgreSQL waits for row locks. */
import { SET_BY_INDEX } from './planner-settings.js';

/** Shorter than the caller's timeout, so that a blocked request has a known outcome. */
export const LOCK_TIMEOUT_MS = 800;

/** For a function body. Keeps a user-defined timeout. */
export const LOCK_TIMEOUT = `
  IF current_setting('lock_timeout') = '0' THEN
    PERFORM set_config('lock_timeout', '${LOCK_TIMEOUT_MS}', true);
  END IF;`;

/**
 * For a function that locks the rows of many keys and so blocks their users. Overrides a user-defined timeout. With the
 * default, one guarded transaction could cost a process all its one-second leases.
 */
export const SHORT_LOCK_TIMEOUT = `
  PERFORM set_config('lock_timeout', '50', true);`;

/** A FROM clause that applies the settings before a single-row SELECT is evaluated, on unconfigured connections. */
export const WITH_LOCK_TIMEOUT = `FROM (
  SELECT CASE WHEN current_setting('lock_timeout') = '0' THEN set_config('lock_timeout', '${LOCK_TIMEOUT_MS}', true) END, ${SET_BY_INDEX}
) AS limited`;

/**
 * A statement that limits the waits of those that follow it in its transaction. A statement cannot do that for itself,
 * because it locks its tables before it runs. Keeps a user-defined timeout of up to `maxMs`.
 */
export function limitLockWaits(limitMs: number, maxMs: number): string {
  return `SELECT set_config('lock_timeout', '${limitMs}', true) WHERE current_setting('lock_timeout')::interval NOT BETWEEN '1ms' AND '${maxMs}ms'`;
}

/** For the rest of a transaction. Overrides a user-defined timeout. */
export const SET_LOCAL_LOCK_TIMEOUT = `SET LOCAL lock_timeout = '${LOCK_TIMEOUT_MS}ms'`;

/** For a whole session. */
export const SET_LOCK_TIMEOUT = `SET lock_timeout = '${LOCK_TIMEOUT_MS}ms'`;
