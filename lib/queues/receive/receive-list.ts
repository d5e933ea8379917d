/** The pending receives of one queue, and which of them must poll. */
import { LinkedList } from '../../common/collections/linked-list.js';
import type { PendingReceive } from './pending-receive.js';

/** The receives with one visibility timeout, which share their requests. */
interface Group {
  readonly receives: LinkedList<PendingReceive>;
  /** Receives from this number on have not been part of a request since the last reason to poll. */
  dueFrom: number;
}

/** The share of a group in one request. */
export interface Poll {
  readonly visibilityMs: number;
  /** Receives with a higher number arrived after the request. */
  readonly lastNumber: number;
  readonly take: number;
  readonly waits: boolean;
  readonly acceptsDirect: boolean;
}

/**
 * Thousands of callers may wait while messages arrive one at a time, so a request and its response visit only the
 * receives that they can serve and those that are new.
 */
export class ReceiveList {
  size = 0;
  private added = 0;
  private readonly groups = new Map<number, Group>();

  /** Returns the number of the receive, which increases monotonically. */
  add(receive: PendingReceive): number {
    this.groups.getOrInsertComputed(receive.options.visibilityMs, createGroup).receives.add(receive);
    this.size++;
    return ++this.added;
  }

  /** Returns false if the receive has ended already. */
  delete(receive: PendingReceive): boolean {
    const { visibilityMs } = receive.options;
    const receives = this.groups.get(visibilityMs)?.receives;
    if (!receives?.delete(receive)) return false;
    if (receives.size === 0) this.groups.delete(visibilityMs);
    this.size--;
    return true;
  }

  /** The receive that has waited longest. */
  get first(): PendingReceive | undefined {
    let oldest: PendingReceive | undefined;
    for (const { receives } of this.groups.values())
      if (receives.first && receives.first.number < (oldest?.number ?? Infinity)) oldest = receives.first;
    return oldest;
  }

  firstWith(visibilityMs: number): PendingReceive | undefined {
    return this.groups.get(visibilityMs)?.receives.first;
  }

  toArray(): PendingReceive[] {
    return [...this.groups.values()].flatMap(({ receives }) => receives.toArray());
  }

  get hasDue(): boolean {
    return this.nextDue() !== undefined;
  }

  /** Makes all receives poll again. */
  markAllDue(): void {
    for (const group of this.groups.values()) group.dueFrom = 0;
  }

  /** Starts the poll of the group that has been due longest, if any is. */
  startPoll(maxMessages: number): Poll | undefined {
    const group = this.nextDue();
    const first = group?.receives.first;
    if (!group || !first) return undefined;
    group.dueFrom = this.added + 1;
    let wanted = 0;
    let waits = false;
    let acceptsDirect = true;
    let receive: PendingReceive | undefined = first;
    for (; receive && (wanted < maxMessages || !waits); receive = receive.after) {
      wanted += receive.options.max;
      waits ||= !receive.isLastPoll;
      acceptsDirect &&= receive.acceptsDirectDelivery;
    }
    return {
      visibilityMs: first.options.visibilityMs,
      lastNumber: this.added,
      take: Math.min(wanted, maxMessages),
      waits,
      acceptsDirect: waits && acceptsDirect,
    };
  }

  /** The receives of a poll that have never seen the queue empty, in order. They follow all those that have. */
  unanswered({ visibilityMs, lastNumber }: Poll): PendingReceive[] {
    const found: PendingReceive[] = [];
    let receive = this.groups.get(visibilityMs)?.receives.last;
    for (; receive && !receive.sawEmptyQueue; receive = receive.before)
      if (receive.number <= lastNumber) found.push(receive);
    return found.toReversed();
  }

  private nextDue(): Group | undefined {
    let next: Group | undefined;
    let lowest = Infinity;
    for (const group of this.groups.values()) {
      const { first, last } = group.receives;
      const from = Math.max(group.dueFrom, first?.number ?? 0);
      if (from > (last?.number ?? -1) || from >= lowest) continue;
      next = group;
      lowest = from;
    }
    return next;
  }
}

function createGroup(): Group {
  return { receives: new LinkedList(), dueFrom: 0 };
}
