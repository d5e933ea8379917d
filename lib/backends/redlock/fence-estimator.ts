/**
 * Proposes fencing tokens that nodes can store as they vote. Nodes refuse a token that is not above their last one or
 * is far behind their clock, so this extrapolates from the highest value observed.
 */
export class FenceEstimator {
  private offsetUs = -Infinity;
  private last = 0;

  /** @param floor a node's last token, or its time in µs */
  observe(floor: number, nowMs: number): void {
    this.offsetUs = Math.max(this.offsetUs, floor - nowMs * 1000);
  }

  /** Returns a token above `last`, or 0 before the first observation. */
  next(nowMs: number, last = 0): number {
    if (this.offsetUs === -Infinity && last === 0) return 0;
    return (this.last = Math.max(this.last, last, this.timeAt(nowMs)) + 1);
  }

  /** Returns the queue ticket for an arrival time, or '' before the first observation. */
  ticketOf(sinceMs: number): string {
    return this.offsetUs === -Infinity ? '' : String(this.timeAt(sinceMs));
  }

  /** Converts local time to node time in µs. */
  private timeAt(ms: number): number {
    return Math.ceil(ms * 1000 + this.offsetUs);
  }
}
