import type { LockBackend } from '../../spi/lock-backend.js';

/** Groups items by the server of their key, so that each server gets its own batch. */
export function groupByServer<T>(
  backend: Pick<LockBackend, 'serverOf'>,
  items: readonly T[],
  keyOf: (item: T) => string,
): ReadonlyMap<unknown, readonly T[]> {
  const parts = new Map<unknown, T[]>();
  for (const item of items) {
    const server = backend.serverOf?.(keyOf(item));
    const part = parts.get(server);
    if (part) part.push(item);
    else parts.set(server, [item]);
  }
  return parts;
}
