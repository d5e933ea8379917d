/** The rules for direct handoff, in which a release grants the lock to the next waiter by notification. */
import type { Claim, Grant } from '../../spi/lock-backend.js';

/**
 * The lease counts from the waiter's last heartbeat, so short or unrenewed leases must be requested instead.
 * `lockDelay` rules it out too, because that must apply only to holders that knew of their lease.
 */
export function acceptsHandoff({ mode, firm = false, ttlMs }: Claim, lockDelayMs: number): boolean {
  return mode === 'exclusive' && !firm && ttlMs >= 1_000 && lockDelayMs === 0;
}

/**
 * Returns undefined if too little of the TTL may remain. The server counts it from the release, which happened after
 * the heartbeat was sent.
 */
export function handoffGrant(
  claim: Claim,
  fence: bigint,
  heartbeatAtMs: number,
  nowMs: number,
): Grant | undefined {
  if (nowMs > heartbeatAtMs + claim.ttlMs / 2) return undefined;
  return { claim, fence, sentAtMs: heartbeatAtMs, cameAtMs: nowMs };
}
