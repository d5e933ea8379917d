import type { LockBackend } from '../../spi/lock-backend.js';

/** Groups items by the server of their key, so that each server gets its own batch. */
export function groupByServer<T>(
  backend: Pick<LockBackend, 'serverOf'>,
  items: readonly T[],
  keyOf: (item: T) => string,
): ReadonlyMap<unknown, readonly T[]> {
  return Map.groupBy(items, (item) => backend.serverOf?.(keyOf(item)));
}
