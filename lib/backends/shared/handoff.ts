import type { Claim, Grant } from '../../spi/lock-backend.js';

/**
 * Whether the one before may hand the lock over by a message. The lease is counted from the last sign of life, so a short
 * one, and one that nobody renews, had better be asked for; and a lockDelay is for those who knew of their lease.
 */
export function acceptsHandoff({ mode, firm = false, ttlMs }: Claim, lockDelayMs: number): boolean {
  return mode === 'exclusive' && !firm && ttlMs >= 1_000 && lockDelayMs === 0;
}

/**
 * The lock that came so. The server counts its ttl from the release, which came behind the sign of life that was sent at
 * `stoodAtMs`. Undefined when too little of it may be left: then the server is asked.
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
