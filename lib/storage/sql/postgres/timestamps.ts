/** PostgreSQL expressions for timestamps in µs. */

const micros = (time: string): string => `(extract(epoch FROM ${time}) * 1000000)::bigint`;

/**
 * The current time. A fencing token is at least this and above its predecessor, so it increases even if the clock goes
 * back.
 */
export const MICROS = micros('clock_timestamp()');

/** The expiry of a queue entry, by which a waiter matches a handoff to its heartbeat. */
export function aliveUntil(seenAt: string): string {
  return micros(`${seenAt} + interval '1 second'`);
}
