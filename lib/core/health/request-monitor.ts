/** Derives health from persistent failures of acquisitions and renewals. */
import type { Clock } from '../../common/time/clock.js';

/** A smaller or shorter series of failures is transient and does not affect health. */
const MIN_FAILURES = 3;
const MIN_DURATION_MS = 1_000;
/** How long failures are reported while the probe succeeds. */
const RECENT_MS = 10_000;
/**
 * How long the probe alone keeps an instance out of service. After that traffic must decide again, because the probe may
 * fail for a reason of its own, such as an ACL that excludes its key.
 */
const MAX_DOWN_MS = 60_000;

/** The source of all renewals. The source of an acquisition is any other value that identifies its server. */
export const RENEWALS = Symbol('renewals');

/** Consecutive failures of one source. */
interface Series {
  readonly firstAtMs: number;
  lastAtMs: number;
  count: number;
  message: string;
  /** Another server has served an acquisition since the series began. */
  isPartial: boolean;
  /** The last probe failed, or a majority of the servers was down. */
  outage: 'probe' | 'servers' | undefined;
}

/** Why requests fail, and whether that takes the instance out of service. */
export interface RequestTrouble {
  readonly isDown: boolean;
  readonly reason: string;
}

/**
 * Tracks whether acquisitions and renewals succeed. Persistent failures degrade health. They make it `down` only if a
 * probe on a private key fails too, and the same probe detects recovery when there is no traffic.
 */
export class RequestMonitor {
  private readonly series = new Map<unknown, Series>();

  /** @param probeKey requests for it are not traffic */
  constructor(
    private readonly clock: Clock,
    readonly probeKey: string,
  ) {}

  /** Undefined unless requests fail persistently. */
  get trouble(): RequestTrouble | undefined {
    const nowMs = this.clock.now();
    let trouble: RequestTrouble | undefined;
    for (const [source, { count, firstAtMs, lastAtMs, message, isPartial, outage }] of this.series) {
      if (count < MIN_FAILURES || lastAtMs - firstAtMs < MIN_DURATION_MS) continue;
      const verb = source === RENEWALS ? 'renew' : 'acquire';
      const isDown = outage === 'probe' && !isPartial && nowMs - lastAtMs < MAX_DOWN_MS;
      trouble = { isDown, reason: `The last ${count} attempts to ${verb} a lock failed: ${message}` };
      if (isDown) break;
    }
    return trouble;
  }

  /** Records a response; a busy key counts. */
  succeeded(source: unknown, key?: string): void {
    if (this.series.size === 0 || key === this.probeKey) return;
    this.series.delete(source);
    if (source !== RENEWALS) for (const other of this.series.values()) other.isPartial = true;
  }

  failed(source: unknown, message: string, key?: string): void {
    if (key === this.probeKey) return;
    const nowMs = this.clock.now();
    const earlier = this.series.get(source) ?? {
      firstAtMs: nowMs,
      count: 0,
      isPartial: false,
      outage: undefined,
    };
    this.series.set(source, { ...earlier, lastAtMs: nowMs, count: earlier.count + 1, message });
  }

  /** Attributes the failures so far to an outage, so that they are forgotten when it ends. */
  sawOutage(evidence: 'probe' | 'servers'): void {
    for (const series of this.series.values()) series.outage = evidence;
  }

  probeSucceeded(): void {
    const nowMs = this.clock.now();
    for (const [source, { outage, lastAtMs }] of this.series)
      if (outage || nowMs - lastAtMs >= RECENT_MS) this.series.delete(source);
  }
}
