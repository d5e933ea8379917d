/**
 * Decides how long the ticks that a leader has handed off wait for its successor. The times count from the leader's
 * latest `handoff` entry, which it repeats until it releases its lock.
 */

/** A successor that is elected later leaves the ticks to the audit, like those of any downtime. */
export const TAKEOVER_MS = 10_000;
/** The time over which the successor spreads them if their runs are slow. */
export const CATCH_UP_MS = 5_000;
/** After this time, those that have not started are reported as missed. */
export const RESERVED_MS = TAKEOVER_MS + 2 * CATCH_UP_MS;
