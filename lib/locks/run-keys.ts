import { evictOldest } from '../common/evict-oldest.js';

const MAX_RECENT_KEYS = 100;

/** Learns whether the runs of a scheduled method lock different keys, which a key function does not reveal in advance. */
export class RunKeys {
  /** Whether the latest run in this process had several predecessors, and shared no key with the recent ones. */
  areDistinct = false;
  private readonly recentByJob = new WeakMap<object, Set<string>>();

  /** @param job the instance that has the method */
  onRun(job: object, keys: readonly string[]): void {
    const recent = this.recentByJob.get(job) ?? new Set<string>();
    this.areDistinct = recent.size > keys.length && !keys.some((key) => recent.has(key));
    evictOldest(recent, MAX_RECENT_KEYS);
    for (const key of keys) recent.add(key);
    this.recentByJob.set(job, recent);
  }
}
