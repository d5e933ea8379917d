import type { ForceReleaseOptions, LockContention, LockInfo } from '../core/holders/lock-info.js';
import type { LockSnapshot } from '../spi/lock-backend.js';

/** The operations on lock holders that the console needs from a lock service. */
export interface HolderQueries {
  contention(): Promise<LockContention>;
  describe(snapshots: readonly (LockSnapshot | null)[]): Promise<readonly (LockInfo | null)[]>;
  readableNames(): Promise<ReadonlyMap<string, string>>;
  forceRelease(key: string, options: ForceReleaseOptions): Promise<boolean>;
}
