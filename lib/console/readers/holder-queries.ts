import { queriesOfOldRelease } from '../../compat/holder-queries.js';
import type { Locks } from '../../core/locks.js';
import type { HolderQueries } from '../../runtime/holder-queries.js';

/** Returns the holder queries of a lock service, whichever release created it. */
export function holderQueriesOf(locks: Locks): HolderQueries {
  const { contention }: Partial<Locks> = locks;
  if (!contention) return queriesOfOldRelease(locks);
  return {
    contention: () => locks.contention(),
    describe: (snapshots) => locks.onServer.describe(snapshots),
    readableNames: () => locks.onServer.readableNames(),
    forceRelease: (key, options) => locks.forceRelease(key, options),
  };
}
