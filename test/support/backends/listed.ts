import type { LockBackend, LockSnapshot } from '../../../lib/spi/lock-backend.js';

/** Collects a backend's listing, skipping empty scan pages. */
export async function listed(backend: LockBackend, prefix = ''): Promise<LockSnapshot[]> {
  const found: LockSnapshot[] = [];
  for await (const snapshot of backend.list(prefix)) if (snapshot) found.push(snapshot);
  return found;
}

/** The listed keys, sorted. */
export async function listedKeys(backend: LockBackend, prefix?: string): Promise<string[]> {
  return (await listed(backend, prefix)).map(({ key }) => key).sort();
}
