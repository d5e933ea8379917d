/** Derives unset durations from the time that a failover of the lock server takes. */

/** The base defaults of all features already outlast a failover of this length. */
export const BRIEF_FAILOVER_MS = 5_000;

/** The settings of a lock service. */
export interface FailoverSettings {
  readonly failoverMs?: number;
}

/**
 * Returns the default duration of a lease that is renewed at a third of it. An outage may begin just before a renewal
 * and end just after a retry, so the lease survives a little more than half its duration.
 */
export function outlastingLeaseMs(baseMs: number, { failoverMs = 0 }: FailoverSettings): number {
  return Math.max(baseMs, 2 * failoverMs);
}

/** Returns the default of a deadline, given one that outlasts a brief failover. */
export function outlastingDeadlineMs(baseMs: number, { failoverMs = 0 }: FailoverSettings): number {
  return baseMs + Math.max(0, failoverMs - BRIEF_FAILOVER_MS);
}
