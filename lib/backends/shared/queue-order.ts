import { HolderGroup, type Share } from './holder-group.js';

/**
 * Who of a line holds its key: those at its head who can hold it together. So nobody has to write down that something is
 * granted, a reader comes in beside readers, and nobody is overtaken.
 */
export function holdersOf<Node extends Share>(queue: readonly Node[]): readonly Node[] {
  const group = new HolderGroup();
  const firstWaiting = queue.findIndex((node) => !group.tryAdd(node));
  return firstWaiting < 0 ? queue : queue.slice(0, firstWaiting);
}

/** What has to happen before a waiting node can hold the key. */
export interface Blocker<Node> {
  /** This node changes or goes; undefined: any of the line comes or goes. */
  readonly node: Node | undefined;
}

/**
 * One thing to watch for each who waits, so that a hand-off wakes who comes next and nobody else.
 *
 * @param at the place of a node that does not hold the key
 */
export function blockerOf<Node extends Share>(queue: readonly Node[], at: number): Blocker<Node> {
  const before = queue.slice(0, at);
  const last = before.at(-1);
  const mode = queue[at]?.mode;
  // nobody comes in beside a writer, and readers do beside readers
  if (mode === 'exclusive') return { node: last };
  if (mode === 'shared') return { node: before.findLast((node) => node.mode !== 'shared') };
  // whoever holds permits may make room for the first who waits; those behind go by the one before them, whose node
  // changes when it has come in
  const isFirst = holdersOf(queue).length === at;
  return { node: isFirst && last?.mode === 'permits' ? undefined : last };
}
