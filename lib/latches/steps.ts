/** The state of an open latch. */
export interface LatchState {
  /** The initial count. */
  readonly count: number;
  /** The remaining count. Waiters proceed at 0. */
  readonly left: number;
}

/** One who waits at a barrier. */
export interface Arrival {
  readonly id: string;
  readonly parties: number;
  /** How long the place is kept when nothing more is heard. */
  readonly ttlMs: number;
  /** Where the last answer has seen it; 0 before the first. */
  readonly round: number;
  /** A round of which its process knows that it is over, though the server may have forgotten it; 0 for none. */
  readonly over: number;
}

/**
 * What becomes of an arrival.
 *
 * - `waiting`: `number` are there.
 * - `passed`: all were there.
 * - `broken`: somebody's time was over, and `number` were missing.
 * - `left`: it gave up; `number` were missing.
 * - `missed`: its lease had run out, and the round went on without it.
 * - `other`: those who are there are of `number` parties.
 */
export interface Standing {
  readonly kind: 'waiting' | 'passed' | 'broken' | 'left' | 'missed' | 'other';
  readonly round: number;
  readonly number: number;
}

/** What came of an addition; `refused` when a newer fence has been seen. */
export type Sum = { readonly value: bigint } | { readonly refused: bigint };

/** A block of ids, or how long to wait before there can be one. */
export type Reserved = { readonly first: bigint } | { readonly waitMs: number };

/**
 * What a server does for latches, barriers and counters, each in one atomic step. Who sends a step with an id may send it
 * again: it counts once. A topic is what those who wait are told of, by {@link Bells}.
 */
export interface Steps {
  /** How often those ask who wait, though nobody has told them anything. */
  readonly pollMs: number;
  /** The highest count of a latch. */
  readonly mostParts: number;
  openLatch(key: string, id: string, count: number, ttlMs: number): Promise<LatchState & { isNew: boolean }>;
  /** @param part what was done; it counts once for each latch. '' counts always. Undefined when it is not open. */
  countDown(key: string, id: string, part: string): Promise<number | undefined>;
  /** @param topic of which to be told at 0; '' for nothing */
  lookAtLatch(key: string, topic: string): Promise<LatchState | undefined>;
  arrive(key: string, arrival: Arrival, topic: string): Promise<Standing>;
  /** @param breaksMs for how long the barrier is broken by it; 0: not at all */
  leave(key: string, arrival: Arrival, breaksMs: number): Promise<Standing>;
  /** False when that round is not what it is broken by. */
  reset(key: string, round: number): Promise<boolean>;
  /** @param fence '' for none */
  add(key: string, id: string, by: bigint, fence: string): Promise<Sum>;
  value(key: string): Promise<bigint>;
  remove(key: string): Promise<boolean>;
  reserve(key: string, count: number): Promise<Reserved>;
  close(): void;
}
