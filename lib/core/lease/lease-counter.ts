import { evictOldest } from '../../common/evict-oldest.js';
import type { HeldLock } from './held-lock.js';

const MAX_COUNTED_KEYS = 10_000;

/** Counts the leases that one service grants on selected keys. */
export class LeaseCounter {
  /** False until a key is selected, so that most applications never count. */
  isActive = false;
  private readonly counters = new Map<string, { leases: number }>();

  onLease(holds: readonly HeldLock[]): void {
    for (const { grant } of holds) {
      const counter = this.counters.get(grant.claim.key);
      if (counter) counter.leases++;
    }
  }

  /** Returns a function that reads the number of leases on the key from now on, or Infinity if that is unknown. */
  countFromNow(key: string): () => number {
    const counter = this.counters.get(key) ?? { leases: 0 };
    const before = counter.leases;
    this.isActive = true;
    this.counters.delete(key);
    evictOldest(this.counters.set(key, counter), MAX_COUNTED_KEYS);
    return () => (this.counters.get(key) === counter ? counter.leases - before : Infinity);
  }
}
