/** Helpers for tests of `LockBackend.tryBatch`. */
import type { BatchEntry, BatchResult, Claim, Grant, LockBackend } from '../../../lib/spi/lock-backend.js';

export function times<T>(length: number, create: (index: number) => T): T[] {
  return Array.from({ length }, (_, index) => create(index));
}

/** Acquires the claims and releases the grants in one batch. */
export function batch(
  backend: LockBackend,
  items: readonly (Claim | Grant)[],
): Promise<readonly BatchResult[]> {
  return backend.tryBatch!(
    items.map((item): BatchEntry =>
      'fence' in item ? { type: 'release', grant: item } : { type: 'claim', claim: item },
    ),
  );
}

/** Like {@link batch}, with 'granted' in place of each grant. */
export async function outcomes(backend: LockBackend, items: readonly (Claim | Grant)[]): Promise<string[]> {
  return (await batch(backend, items)).map((result) => (typeof result === 'string' ? result : 'granted'));
}

export async function grantedInBatch(backend: LockBackend, claim: Claim): Promise<Grant> {
  const [result] = await batch(backend, [claim]);
  if (typeof result !== 'object') throw new Error(`The claim of ${claim.key} was ${result}.`);
  return result;
}

/** Counts a backend's batches from now on. */
export function countBatches(backend: LockBackend): { sent: number; applied: number; failed: number } {
  const counts = { sent: 0, applied: 0, failed: 0 };
  const send = backend.tryBatch!.bind(backend);
  backend.tryBatch = async (entries) => {
    counts.sent++;
    try {
      const results = await send(entries);
      counts.applied += results.filter((result) => result !== 'skipped').length;
      return results;
    } catch (error) {
      counts.failed++;
      throw error;
    }
  };
  return counts;
}
