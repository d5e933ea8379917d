/** Derives holders and blockers from the order of a wait queue. */
import { HolderGroup, type Share } from './holder-group.js';

/** Returns the longest prefix of compatible entries. So grants need no write, and no waiter is overtaken. */
export function holdersOf<Node extends Share>(queue: readonly Node[]): readonly Node[] {
  const group = new HolderGroup();
  const firstWaiting = queue.findIndex((node) => !group.tryAdd(node));
  return firstWaiting < 0 ? queue : queue.slice(0, firstWaiting);
}

/**
 * Chooses one watch target per waiter, which avoids a thundering herd.
 *
 * @param at the waiter's position
 * @returns the entry that must change or disappear; undefined if any change to the queue matters
 */
export function blockerOf<Node extends Share>(queue: readonly Node[], at: number): Node | undefined {
  const before = queue.slice(0, at);
  const last = before.at(-1);
  const mode = queue[at]?.mode;
  // Any predecessor blocks a writer, but readers do not block readers.
  if (mode === 'exclusive') return last;
  if (mode === 'shared') return before.findLast((node) => node.mode !== 'shared');
  // Any permit holder can make room for the first waiter. Later waiters watch their predecessor, which touches its
  // entry when it acquires.
  const isFirst = holdersOf(queue).length === at;
  return isFirst && last?.mode === 'permits' ? undefined : last;
}

export interface PredecessorListener {
  /** All predecessors are gone, and the waiter's entry still exists. */
  onUnblocked(): void;
  /** The queue must be read again. */
  onChange(): void;
}
