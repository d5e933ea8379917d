/** The FIFO list of waiters behind the head of a local wait queue. */
import { LinkedList, type Link } from '../../common/collections/linked-list.js';

/** With this many local waiters, some may never get the lock. */
const CONTENTION_THRESHOLD = 1_000;

export interface Entry<T> extends Link<Entry<T>> {
  readonly member: T;
}

/** Linked, because each iteration of a `Set` would rescan the slots of its deleted entries. */
export class WaiterList<T extends { listEntry: Entry<T> | undefined }> {
  private readonly order = new LinkedList<Entry<T>>();
  private threshold = CONTENTION_THRESHOLD;

  get size(): number {
    return this.order.size;
  }

  get first(): T | undefined {
    return this.order.first?.member;
  }

  /** @returns true when the size reaches the contention threshold, which then doubles */
  add(member: T): boolean {
    member.listEntry = { member, before: undefined, after: undefined };
    this.order.add(member.listEntry);
    if (this.order.size < this.threshold) return false;
    this.threshold *= 2;
    return true;
  }

  delete(member: T): void {
    if (member.listEntry) this.order.delete(member.listEntry);
  }

  /** Returns up to `count` leading waiters, ending before the first that fails the test. */
  takeWhile(count: number, test: (member: T) => boolean): T[] {
    const taken: T[] = [];
    for (let at = this.order.first; at && taken.length < count && test(at.member); at = at.after)
      taken.push(at.member);
    return taken;
  }
}
