/**
 * Planner settings that force index scans. Connections cache plans, and one made for a nearly empty table keeps
 * scanning or sorting it until the next ANALYZE.
 *
 * `jit` is off because an unavoidable disabled node inflates the cost estimate, and compiling takes a hundred times
 * longer than the query.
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

/** A select list that applies the settings to one transaction on an unconfigured connection. */
export const SET_BY_INDEX = setOff(true);

/** For a session. Generic plans suit all statements, and planning each call often costs more than running it. */
export const STEADY_PLANS = `SELECT ${setOff(false)}, set_config('plan_cache_mode', 'force_generic_plan', false)`;
