/**
 * What the next fence had better be, so that the nodes can write it as they vote: they refuse what is not above the last one,
 * or far behind their clocks. It goes by the highest that was heard of, and rises with time.
 */
export class NextFence {
  private aheadUs = -Infinity;
  private last = 0;

  /** The last fence at a node, or its time in µs. */
  learn(floor: number, nowMs: number): void {
    this.aheadUs = Math.max(this.aheadUs, floor - nowMs * 1000);
  }

  /**
   * @param last the one before it, where that is known
   * @returns 0 before anything is known
   */
  at(nowMs: number, last = 0): number {
    if (this.aheadUs === -Infinity && last === 0) return 0;
    return (this.last = Math.max(this.last, last, this.timeAt(nowMs)) + 1);
  }

  /** The place in the lines of whoever came then; '' before anything is known. */
  ticketOf(sinceMs: number): string {
    return this.aheadUs === -Infinity ? '' : String(this.timeAt(sinceMs));
  }

  /** In µs, by the nodes. */
  private timeAt(ms: number): number {
    return Math.ceil(ms * 1000 + this.aheadUs);
  }
}
