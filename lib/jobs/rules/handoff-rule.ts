/**
 * Decides how long the ticks that a leader has handed off wait for its successor. The times count from the leader's
 * latest `handoff` entry, which it repeats until it releases its lock.
 */

/** A successor that is elected later leaves the ticks to the audit, like those of any downtime. */
export const TAKEOVER_MS = 10_000;
/** After this time, those without a record are reported as missed. */
export const RESERVED_MS = 2 * TAKEOVER_MS;

/** An ordinary deployment holds up a tick for less than this, so the ticks that it leaves out need no alert. */
export const SHORT_HANDOFF_MS = 20_000;
