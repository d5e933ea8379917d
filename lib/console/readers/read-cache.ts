import type { Clock } from '../../common/time/clock.js';
import { evictOldest } from '../../common/collections/evict-oldest.js';
import { ReadLimiter } from './read-limiter.js';

const TTL_MS = 2_000;
const MAX_ENTRIES = 20;

/** Shares recent reads between viewers, and limits the others. Failures are not kept. */
export class ReadCache<T> {
  private readonly entries = new Map<string, { readonly atMs: number; readonly result: Promise<T> }>();
  private readonly limiter: ReadLimiter;

  constructor(private readonly clock: Clock) {
    this.limiter = new ReadLimiter(clock);
  }

  /** @throws HttpError synchronously if a limit is reached */
  get(query: unknown, read: () => Promise<T>, ttlMs = TTL_MS): Promise<T> {
    const { entries } = this;
    const name = JSON.stringify(query);
    const cached = entries.get(name);
    const nowMs = this.clock.now();
    if (cached && nowMs - cached.atMs < ttlMs) return cached.result;
    const result = this.limiter.run(read);
    entries.delete(name);
    entries.set(name, { atMs: nowMs, result });
    evictOldest(entries, MAX_ENTRIES);
    result.catch(() => entries.delete(name));
    return result;
  }

  clear(): void {
    this.entries.clear();
  }
}
