/** Detects etcd leader changes from the Raft terms in responses. */

/** Leaves time for the response to an in-flight request that did reach the new leader. */
const GRACE_MS = 100;

/**
 * Lets requests fail early after an election. A request forwarded to the old leader is usually lost, and the member
 * reports that only at its own timeout, seconds later.
 */
export class RaftTermTracker {
  private latest: number | undefined;
  private changedAtMs = -Infinity;

  /** The highest term seen so far. */
  get current(): number {
    return this.latest ?? 0;
  }

  /** Continues from a lower term: a wiped or restored cluster starts counting again. */
  rewind(term: number): void {
    this.latest = term;
  }

  observe(term: number, nowMs: number): void {
    this.latest ??= term;
    if (term <= this.latest) return;
    this.latest = term;
    this.changedAtMs = nowMs;
  }

  /** Whether to stop waiting for a request. Its outcome is then unknown. */
  predatesLeader(sentAtMs: number, nowMs: number): boolean {
    return sentAtMs < this.changedAtMs && nowMs - this.changedAtMs >= GRACE_MS;
  }
}
