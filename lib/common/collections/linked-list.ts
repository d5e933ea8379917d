/** An intrusive doubly linked list for short-lived entries on hot paths. */

/** A node of at most one {@link LinkedList} at a time. */
export interface Link<T> {
  before: T | undefined;
  after: T | undefined;
}

/**
 * Keeps nodes in insertion order. A Set would defeat generational GC under heavy churn: V8 periodically rehashes it,
 * each old table references the next, and once one table is promoted, so is every later entry until the next full
 * collection.
 */
export class LinkedList<T extends Link<T>> {
  first: T | undefined;
  last: T | undefined;
  size = 0;

  add(link: T): void {
    const { last } = this;
    link.before = last;
    if (last) last.after = link;
    else this.first = link;
    this.last = link;
    this.size++;
  }

  /** Returns false if the node is not in the list. */
  delete(link: T): boolean {
    const { before, after } = link;
    if (!before && this.first !== link) return false;
    if (before) before.after = after;
    else this.first = after;
    if (after) after.before = before;
    else this.last = before;
    link.before = undefined;
    link.after = undefined;
    this.size--;
    return true;
  }

  /** Returns a snapshot, so that the caller can modify the list while iterating. */
  toArray(): T[] {
    const all: T[] = [];
    for (let link = this.first; link; link = link.after) all.push(link);
    return all;
  }
}
