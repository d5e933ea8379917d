/** Records the `atMost` under which a lock is held, so that a hold within it is not reported as `held-long`. */
import type { Clock } from '../../common/time/clock.js';
import { jobRunStorage } from '../context/scope-storage.js';

/** The `atMost` of one call or job run. It serves diagnostics only, and aborts nothing. */
export class TimeLimit {
  private endsAtMs: number;

  constructor(
    private readonly clock: Clock,
    atMostMs: number,
  ) {
    this.endsAtMs = clock.now() + atMostMs;
  }

  /** Negative once the limit has passed or its work has ended. */
  get leftMs(): number {
    return this.endsAtMs - this.clock.now();
  }

  get isRunning(): boolean {
    return this.leftMs > 0;
  }

  /** Call when the work has ended. The limit does not cover a lock that outlives the work. */
  end(): void {
    this.endsAtMs = Math.min(this.endsAtMs, this.clock.now());
  }
}

/** By lease, or by the scope of a job run. */
export const timeLimits = new WeakMap<object, TimeLimit>();

/**
 * Returns the `atMost` of the nearest call or job run around the caller.
 *
 * @param leases those around the caller that may have one, innermost first
 */
export function enclosingTimeLimit(leases: readonly object[]): TimeLimit | undefined {
  for (const lease of leases) if (timeLimits.has(lease)) return timeLimits.get(lease);
  const run = jobRunStorage.getStore();
  return run && timeLimits.get(run);
}
