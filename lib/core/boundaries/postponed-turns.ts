import type { HeldLease } from '../lease/lease.js';

export interface Turn {
  /** Resolves when the earlier calls have ended, with the lease that has had the key last. */
  readonly begun: Promise<HeldLease>;
  /** @param lease the call's own, if it has got one */
  readonly end: (lease?: HeldLease) => void;
}

/** For each ended lease and queue, the end of the last turn. */
const lastTurns = new WeakMap<HeldLease, Map<string, Promise<HeldLease>>>();

/**
 * Orders the calls that were postponed until one lease has ended. They were made at different times, and would otherwise
 * all start at once and use up each other's `wait`.
 */
export function nextTurn(after: HeldLease, queue: string): Turn {
  const byQueue = lastTurns.get(after) ?? new Map<string, Promise<HeldLease>>();
  lastTurns.set(after, byQueue);
  const begun = byQueue.get(queue) ?? Promise.resolve(after);
  let end!: Turn['end'];
  const ended = new Promise<HeldLease | undefined>((resolve) => {
    end = resolve;
  });
  byQueue.set(
    queue,
    ended.then((lease) => lease ?? begun),
  );
  return { begun, end };
}
