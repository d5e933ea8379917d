import type { Clock } from '../../../common/time/clock.js';

/** Bounds the drift of a process that only reads. */
const MAX_AGE_MS = 3_600_000;
const TOLERANCE_MS = 1_000;
/** A slow response gives an imprecise estimate, which is replaced sooner. */
const IMPRECISE_MAX_AGE_MS = 10_000;

/** Estimates the leader's time, which ZooKeeper reveals only in the timestamps of writes. */
export class ServerClock {
  private staleAtMs = -Infinity;
  private jumpedMs = 0;

  /** @param aheadMs the initial estimate of the server's clock minus the local clock */
  constructor(
    private readonly clock: Clock,
    private aheadMs: number,
  ) {}

  now(): number {
    return Math.floor(this.clock.now() + this.aheadMs);
  }

  get isStale(): boolean {
    return this.clock.now() >= this.staleAtMs || this.totalJumpMs() - this.jumpedMs > TOLERANCE_MS;
  }

  /**
   * Records the timestamp of a write whose response has just arrived. The estimate moves only as far as the timestamp
   * disproves it, so a delayed response does not set it back.
   */
  record(writtenAtMs: number, sentAtMs: number): void {
    const receivedAtMs = this.clock.now();
    const { isStale } = this;
    this.aheadMs = Math.min(Math.max(this.aheadMs, writtenAtMs - receivedAtMs), writtenAtMs - sentAtMs);
    if (receivedAtMs - sentAtMs <= TOLERANCE_MS) this.keepEstimate();
    else if (isStale) this.keepEstimate(IMPRECISE_MAX_AGE_MS);
  }

  keepEstimate(forMs = MAX_AGE_MS): void {
    this.staleAtMs = this.clock.now() + forMs;
    this.jumpedMs = this.totalJumpMs();
  }

  /** The local clock jumps after a suspend and when the wall clock is set forward. Only the server can tell which. */
  private totalJumpMs(): number {
    return this.clock.now() - performance.now();
  }
}
