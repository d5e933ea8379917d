/**
 * A connection keeps the plans of its statements. One that it made while a table was nearly empty reads it from end to end,
 * and goes on so when there are thousands of rows, until the server happens to look at the table again. Or it sorts all
 * versions of a row, of which there was one, where an index has them in order.
 *
 * What is off looks very expensive where there is no other way. The server would compile such a plan (`jit`), which takes a
 * hundred times longer than to run it.
 */
const SETTINGS = ['enable_seqscan', 'enable_bitmapscan', 'enable_sort', 'jit'] as const;
/** From PostgreSQL 13 on. */
const NEWER = 'enable_incremental_sort';

function setOff(isLocal: boolean): string {
  const off = (name: string): string => `set_config('${name}', 'off', ${isLocal})`;
  const newer = `CASE WHEN current_setting('${NEWER}', true) IS NOT NULL THEN ${off(NEWER)} END`;
  return [...SETTINGS.map(off), newer].join(', ');
}

/** For a function. */
export const BY_INDEX = SETTINGS.map((name) => `SET ${name} = off`).join(' ');

/** For the rest of a transaction, as a list behind SELECT: where the connection does not say so. */
export const SET_BY_INDEX = setOff(true);

/**
 * For a connection. A plan for any values does for all of ours; the server would rather make one for each call, which takes
 * longer than many a step.
 */
export const STEADY_PLANS = `SELECT ${setOff(false)}, set_config('plan_cache_mode', 'force_generic_plan', false)`;
