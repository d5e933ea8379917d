import type { Lease } from '../../../lib/core/lease/lease.interface.js';
import type { Share } from '../../faults/checkers/share.js';
import type { Host } from './host.js';
import type { Confirmation } from './network-link.js';

/** Timers set before a clock jump may be late for this long. */
const LATE_TIMERS_MS = 1_000;

/** Records the interval, in simulation time, in which a caller considers its lease valid. */
export class LeaseRecord {
  readonly fromMs: number;
  untilMs: number;
  /** When the release was called. */
  endedAtMs: number | undefined;
  lostAtMs: number | undefined;
  /** When the work ended, which may be long after a loss. */
  workEndedAtMs = Infinity;
  /** Set if the loss was reported too late. */
  violation: string | undefined;
  /** Overlap after an eviction is not a violation. */
  evictedAtMs = Infinity;

  /** @param calledAtMs when the acquisition began */
  constructor(
    readonly host: Host,
    readonly lease: Lease,
    readonly share: Share,
    readonly calledAtMs: number,
    private readonly confirmations: ReadonlyMap<string, Confirmation>,
    /** It is renewed, with a TTL that outlasts any normal network delay. */
    public isFirm: boolean,
  ) {
    this.fromMs = host.time.nowMs;
    this.untilMs = this.fromMs;
    this.sample();
    const { signal } = lease;
    if (signal.aborted) this.onLost();
    else signal.addEventListener('abort', () => this.onLost(), { once: true });
  }

  get isOver(): boolean {
    return this.endedAtMs !== undefined || this.lostAtMs !== undefined;
  }

  /** Whether it was lost before its release. */
  get isLostEarly(): boolean {
    return this.isFirm && this.lostAtMs !== undefined;
  }

  /** Updates the end of the interval from the lease. */
  sample(): void {
    if (this.isOver || this.isUnwatched) return;
    const { time, rate } = this.host;
    const leftMs = this.lease.expiresInMs;
    if (leftMs > 0) this.untilMs = time.nowMs + leftMs / rate;
    else this.untilMs = Math.min(this.untilMs, time.nowMs);
  }

  /** To be called right before the release. */
  end(): void {
    this.workEndedAtMs = this.host.time.nowMs;
    if (this.isOver) return;
    this.sample();
    this.endedAtMs = this.host.time.nowMs;
    this.untilMs = Math.min(this.untilMs, this.endedAtMs);
  }

  /** The process was killed. */
  die(): void {
    if (this.isOver) return;
    this.endedAtMs = this.host.time.nowMs;
    this.untilMs = Math.min(this.untilMs, this.endedAtMs);
  }

  /** Reading an expired lease would trigger the loss, which the library must detect unprompted. */
  private get isUnwatched(): boolean {
    const { nowMs } = this.host.time;
    return nowMs > this.fromMs && nowMs >= this.untilMs && nowMs >= this.confirmedUntilMs;
  }

  private onLost(): void {
    if (this.isOver) return;
    const { nowMs } = this.host.time;
    this.lostAtMs = nowMs;
    this.untilMs = Math.min(this.untilMs, nowMs);
    const lateMs = nowMs - this.confirmedUntilMs;
    if (lateMs > 0 && !this.wasDisturbed) {
      this.violation = `I3: ${this.host.name} was notified of the loss of ${this.lease.key} (fence ${this.lease.fence}) ${lateMs.toFixed(3)} ms after its ttl`;
    }
  }

  /** The end of the TTL, counted from the last confirmed request. */
  get confirmedUntilMs(): number {
    let untilMs = Infinity;
    for (const [key, fence] of this.lease.fences) {
      const confirmation = this.confirmations.get(`${key} ${fence}`);
      untilMs = Math.min(untilMs, confirmation?.untilMs ?? this.fromMs);
    }
    return untilMs;
  }

  /** A pause or a clock jump delays timers and excuses a late notification. */
  private get wasDisturbed(): boolean {
    const { resumedAtMs, jumpedAtMs } = this.host;
    return resumedAtMs >= this.confirmedUntilMs - 1 || jumpedAtMs >= this.calledAtMs - LATE_TIMERS_MS;
  }
}
