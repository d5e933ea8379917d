/** Lets the console run on the lock service of an older release, which knows no holder details. */
import type { Locks } from '../core/locks.js';
import type { HolderQueries } from '../runtime/holder-queries.js';

export function queriesOfOldRelease(locks: Locks): HolderQueries {
  return {
    contention: async () => ({ stuck: [], deadlocks: [], keys: [] }),
    describe: async (snapshots) => snapshots,
    readableNames: async () => new Map(),
    // That release cannot evict one holder, so the check only precedes the release.
    forceRelease: async (key, { fence }) => {
      if (fence === undefined) return locks.forceRelease(key);
      const { holders = [] } = (await locks.inspect(key)) ?? {};
      return holders.some((holder) => holder.fence === BigInt(fence)) && locks.forceRelease(key);
    },
  };
}
