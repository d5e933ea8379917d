/** The FIFO list of waiters behind the head of a local wait queue. */

/** With this many local waiters, some may never get the lock. */
const CONTENTION_THRESHOLD = 1_000;

export class WaiterList<T> {
  private readonly members = new Set<T>();
  /** Reused, because a new iterator would rescan the slots of all deleted entries. */
  private iterator: SetIterator<T> | undefined;
  private threshold = CONTENTION_THRESHOLD;

  get size(): number {
    return this.members.size;
  }

  /** @returns true when the size reaches the contention threshold, which then doubles */
  add(member: T): boolean {
    if (this.members.add(member).size < this.threshold) return false;
    this.threshold *= 2;
    return true;
  }

  delete(member: T): void {
    this.members.delete(member);
  }

  /** Advances to the next waiter, which remains in the list until it is deleted. */
  next(): T | undefined {
    while (this.members.size > 0) {
      const found = (this.iterator ??= this.members.values()).next();
      if (!found.done) return found.value;
      this.iterator = undefined;
    }
    return undefined;
  }
}
