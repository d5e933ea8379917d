import { evictOldest } from '../collections/evict-oldest.js';

const MAX_IDS = 1_000;

/** Remembers up to 1,000 warnings by an ID, so that each is logged once. */
export class WarnOnce<Id = string> {
  private readonly ids = new Set<Id>();

  /**
   * @param whenFull `suppress-all` keeps IDs that clients can vary from flooding the log. `forget-oldest` is for
   * problems that keep arising while a process runs, of which none may go unreported.
   */
  constructor(private readonly whenFull: 'suppress-all' | 'forget-oldest' = 'suppress-all') {}

  /** Returns whether the caller should log this warning now, and suppresses it from then on. */
  markIfNew(id: Id): boolean {
    if (this.isSuppressed(id)) return false;
    this.ids.add(id);
    evictOldest(this.ids, MAX_IDS);
    return true;
  }

  isSuppressed(id: Id): boolean {
    return this.ids.has(id) || (this.whenFull === 'suppress-all' && this.ids.size >= MAX_IDS);
  }
}
