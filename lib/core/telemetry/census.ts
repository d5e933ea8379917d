import type { LockMode } from '../../spi/lock-backend.js';

/** Counts of this process's held locks and waiters for one mode and pattern. */
export interface Census {
  /** The held or requested mode. */
  readonly mode: LockMode;
  /** The key pattern, if any. */
  readonly pattern: string | undefined;
  /** Locks that this process holds. Reentrant leases of one lock count once. */
  readonly held: number;
  /** Waiters in this process. */
  readonly waiting: number;
}

/** A holder or waiter. */
interface Counted {
  readonly pattern: string | undefined;
  readonly mode: LockMode;
}

/** Counts the current holders and waiters. Event-driven counters would stay wrong after one missed event. */
export function censusOf(holders: readonly Counted[], waiters: readonly Counted[]): Census[] {
  const counts = new Map<string, { -readonly [K in keyof Census]: Census[K] }>();
  const add = ({ mode, pattern }: Counted, what: 'held' | 'waiting'): void => {
    const label = `${mode} ${pattern ?? ''}`;
    const count = counts.get(label) ?? { mode, pattern, held: 0, waiting: 0 };
    count[what]++;
    counts.set(label, count);
  };
  for (const holder of holders) add(holder, 'held');
  for (const waiter of waiters) add(waiter, 'waiting');
  return [...counts.values()];
}
