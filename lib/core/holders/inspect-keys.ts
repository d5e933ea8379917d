import { chunksOf } from '../../common/collections/chunks.js';
import { serverKey } from '../../common/input/key.js';
import type { LockBackend, LockSnapshot } from '../../spi/lock-backend.js';

/** The limit of `LockBackend.inspectAll`. */
const BATCH = 100;

/** Returns the state of those keys that are not free. Keys are without the prefix, here and in the result. */
export async function inspectKeys(
  backend: Pick<LockBackend, 'inspect' | 'inspectAll'>,
  prefix: string,
  keys: readonly string[],
): Promise<Map<string, LockSnapshot>> {
  const found = new Map<string, LockSnapshot>();
  for (const batch of chunksOf([...new Set(keys)], BATCH)) {
    const names = batch.map((key) => serverKey(prefix, key));
    const snapshots = await (backend.inspectAll?.(names) ??
      Promise.all(names.map((name) => backend.inspect(name))));
    batch.forEach((key, nth) => {
      const snapshot = snapshots[nth];
      if (snapshot) found.set(key, { ...snapshot, holders: [...snapshot.holders], key });
    });
  }
  return found;
}
