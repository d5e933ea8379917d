import type { Clock, Timer } from '../common/time/clock.js';
import type { Lease } from '../core/lease/lease.interface.js';

/** How long an overdue renewal is awaited, as a fraction of the lead. */
const OVERDUE_FRACTION = 1 / 4;

/**
 * Calls `onExpiring` once, when a lease that gets no renewal has `leadMs` left.
 *
 * It checks the lease somewhat earlier, and then again. After a pause of this process, a single check would come before
 * the renewal that is due, and take the pause for an outage.
 */
export function watchExpiry(
  lease: Pick<Lease, 'expiresInMs'>,
  leadMs: number,
  clock: Clock,
  onExpiring: () => void,
): Timer {
  const overdueMs = leadMs * OVERDUE_FRACTION;
  let timer: Timer | undefined;
  const check = (wasOverdue: boolean): void => {
    const spareMs = lease.expiresInMs - leadMs;
    if (spareMs > overdueMs) timer = clock.setTimer(() => check(false), spareMs - overdueMs);
    else if (spareMs > 0 && wasOverdue) timer = clock.setTimer(() => check(true), spareMs);
    else if (wasOverdue) onExpiring();
    else timer = clock.setTimer(() => check(true), overdueMs);
  };
  check(false);
  return { clear: () => timer?.clear() };
}
