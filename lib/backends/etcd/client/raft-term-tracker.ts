/** For the answer to a request that was just under way, and did reach the new leader. */
const GRACE_MS = 100;

/**
 * When the cluster was last seen to have another leader. What a member passed on to the former one is mostly lost, and the member
 * says so only at its own time limit, seconds after the election.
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

  /** @param term of Raft, as an answer names it */
  observe(term: number, nowMs: number): void {
    this.latest ??= term;
    if (term <= this.latest) return;
    this.latest = term;
    this.changedAtMs = nowMs;
  }

  /** Whether a request is not worth waiting for any more. It may have been carried out all the same. */
  predatesLeader(sentAtMs: number, nowMs: number): boolean {
    return sentAtMs < this.changedAtMs && nowMs - this.changedAtMs >= GRACE_MS;
  }
}
