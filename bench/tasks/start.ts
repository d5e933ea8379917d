import { libraryOf } from '../libraries/index.js';
import { TTL_MS } from '../libraries/library.js';
import { serverUrl } from './instances.js';

/** The time from creating a client to its first lock in ms, excluding imports. */
export async function firstLock({ library }: { readonly library: string }): Promise<number> {
  const open = await libraryOf(library).load();
  const startedAt = performance.now();
  const locks = await open(serverUrl(), TTL_MS);
  const release = await locks.acquire(`first-of-${process.pid}`);
  const tookMs = performance.now() - startedAt;
  await release();
  return tookMs;
}
