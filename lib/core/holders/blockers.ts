/** Tracks the holders that block the callers of this process. */
import type { LockSnapshot } from '../../spi/lock-backend.js';
import { Blocker } from './blocker.js';
import type { ClusterView } from './cluster-view.js';
import type { AwaitedKey, KeyWaiters } from './local-activity.js';
import { reportedKey, type ReportedBlocker } from './report-formats.js';

const CHECK_INTERVAL_MS = 5_000;
const MAX_TRACKED = 1_000;
const MAX_CHECKED = 100;
const MAX_REPORTED = 50;

/** Detection is on the waiters' side, so it also covers a holder that is paused or runs an older release. */
export class Blockers {
  private readonly byKey = new Map<string, Blocker>();

  get all(): Blocker[] {
    return [...this.byKey.values()];
  }

  get size(): number {
    return this.byKey.size;
  }

  ownerOf(key: string): string | undefined {
    return this.byKey.get(key)?.owner;
  }

  onTimeout(lock: AwaitedKey, holder: string | undefined, nowMs: number): Blocker | undefined {
    const blocker = this.meet(lock, holder, nowMs);
    if (!blocker) return undefined;
    blocker.timeouts++;
    blocker.timedOutAtMs = nowMs;
    return blocker;
  }

  /** A grant shows that the key makes progress. */
  onGrant(key: string): void {
    this.byKey.delete(key);
  }

  /** Replaces the waiters, and forgets the holders that no longer block any caller. */
  observe(waiters: readonly KeyWaiters[], nowMs: number): void {
    for (const blocker of this.byKey.values()) blocker.callers = 0;
    for (const { lock, holder, isOutage, callers } of waiters) {
      const blocker = isOutage ? undefined : this.meet(lock, holder, nowMs);
      if (blocker) blocker.callers = callers;
    }
    for (const [key, blocker] of this.byKey) if (!blocker.isActive(nowMs)) this.byKey.delete(key);
  }

  /** The blockers to compare with the server, least recently checked first. */
  dueForCheck(nowMs: number): Blocker[] {
    const isSuspect = (blocker: Blocker): boolean => {
      const { state, owner, metAtMs, blockedSinceMs } = blocker;
      if (state === 'released') return false;
      // Only the server can tell holders that take turns from several that hold the key together.
      const isUnclear = state === 'unconfirmed' && (owner === undefined || blockedSinceMs < metAtMs);
      return blocker.isOverdue(nowMs) || (isUnclear && nowMs - blockedSinceMs >= CHECK_INTERVAL_MS);
    };
    const isOutdated = (blocker: Blocker): boolean =>
      nowMs - blocker.checkedAtMs >= CHECK_INTERVAL_MS ||
      (blocker.isOverdue(nowMs) && !blocker.isOverdue(blocker.checkedAtMs));
    return this.all
      .filter((blocker) => isSuspect(blocker) && isOutdated(blocker))
      .sort((a, b) => (a.checkedAtMs < b.checkedAtMs ? -1 : 1))
      .slice(0, MAX_CHECKED);
  }

  confirm(blocker: Blocker, snapshot: LockSnapshot | undefined, view: ClusterView): void {
    const { key } = blocker.lock;
    if (this.byKey.get(key) === blocker && !blocker.confirm(snapshot, view)) this.byKey.delete(key);
  }

  /** The age of the oldest hold that blocks callers, by their pattern. A hold within its `atMost` does not count. */
  oldestHoldsMs(nowMs: number): Map<string | undefined, number> {
    const ages = new Map<string | undefined, number>();
    for (const blocker of this.byKey.values()) {
      const { state, callers, timeouts, timedOutAtMs, sinceMs, lock } = blocker;
      if (state === 'released' || callers + timeouts === 0 || blocker.isExempt(nowMs)) continue;
      // A holder that nothing has confirmed since the last timeout may have released.
      const seenAtMs = callers > 0 || state === 'stuck' ? nowMs : timedOutAtMs;
      ages.set(lock.pattern, Math.max(ages.get(lock.pattern) ?? 0, seenAtMs - sinceMs));
    }
    return ages;
  }

  /** Longest hold first. */
  get stuck(): Blocker[] {
    return this.all.filter(({ state }) => state === 'stuck').sort((a, b) => a.sinceMs - b.sinceMs);
  }

  report(nowMs: number): ReportedBlocker[] {
    return this.stuck.slice(0, MAX_REPORTED).map(({ lock, owner = '', sinceMs, timeouts }) => ({
      ...reportedKey(lock.key, lock.name),
      owner,
      heldMs: Math.round(nowMs - sinceMs),
      timeouts,
    }));
  }

  /** When full, it keeps the blockers that it has: they are the older ones. */
  private meet(lock: AwaitedKey, holder: string | undefined, nowMs: number): Blocker | undefined {
    const known = this.byKey.get(lock.key);
    if (known?.covers(holder)) return known;
    if (!known && this.byKey.size >= MAX_TRACKED) return undefined;
    const blocker = new Blocker(lock, holder, nowMs, known);
    this.byKey.set(lock.key, blocker);
    return blocker;
  }
}
