import { Company, type Share } from './company.js';

/**
 * Who of a line holds its key: those at its head who can hold it together. So nobody has to write down that something is
 * granted, a reader comes in beside readers, and nobody is overtaken.
 */
export function holdersOf<Node extends Share>(line: readonly Node[]): readonly Node[] {
  const company = new Company();
  const firstWaiting = line.findIndex((node) => !company.join(node));
  return firstWaiting < 0 ? line : line.slice(0, firstWaiting);
}

/** What has to happen before a waiting node can hold the key. */
export interface Obstacle<Node> {
  /** This node changes or goes; undefined: any of the line comes or goes. */
  readonly node: Node | undefined;
}

/**
 * One thing to watch for each who waits, so that a hand-off wakes who comes next and nobody else.
 *
 * @param at the place of a node that does not hold the key
 */
export function obstacleOf<Node extends Share>(line: readonly Node[], at: number): Obstacle<Node> {
  const before = line.slice(0, at);
  const last = before.at(-1);
  const mode = line[at]?.mode;
  // nobody comes in beside a writer, and readers do beside readers
  if (mode === 'exclusive') return { node: last };
  if (mode === 'shared') return { node: before.findLast((node) => node.mode !== 'shared') };
  // whoever holds permits may make room for the first who waits; those behind go by the one before them, whose node
  // changes when it has come in
  const isFirst = holdersOf(line).length === at;
  return { node: isFirst && last?.mode === 'permits' ? undefined : last };
}
