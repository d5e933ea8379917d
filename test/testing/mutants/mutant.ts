import type { LockBackend, LockMode } from '../../../lib/spi/lock-backend.js';

/** A backend with one injected bug, and the contract cases that must detect it. */
export interface Mutant {
  readonly bug: string;
  /** All of these must fail; others may. */
  readonly caughtBy: readonly string[];
  /** The declared modes; default: all. */
  readonly modes?: readonly LockMode[];
  /** The actual lock delay of the wrapped backend; default 0. */
  readonly lockDelayMs?: number;
  /** The declared lock delay; default 0. */
  readonly claimedDelayMs?: number;
  /** Called once for a run of the suite: what it closes over is shared by all clients. */
  plant(): (inner: LockBackend) => LockBackend;
}

export type Mutation = (inner: LockBackend) => LockBackend;

/** Defines a mutant whose clients share no state. */
export function mutant(bug: string, caughtBy: readonly string[], mutation: Mutation): Mutant {
  return { bug, caughtBy, plant: () => mutation };
}
