/** Tracks the holders that block the callers of this process. */
import type { LockSnapshot } from '../../spi/lock-backend.js';
import { Blocker } from './blocker.js';
import type { ClusterView } from './cluster-view.js';
import type { AwaitedKey, KeyWaiters } from './local-activity.js';
import { reportedKey, type ReportedBlocker } from './report-formats.js';

const MAX_TRACKED = 1_000;
const MAX_CHECKED = 100;
const MAX_REPORTED = 50;

/** Detection is on the waiters' side, so it also covers a holder that is paused. */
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

  /** Returns the record of a key that blocks a caller. When full, it keeps the records that it has: they are older. */
  meet(lock: AwaitedKey, holder: string | undefined, nowMs: number): Blocker | undefined {
    if (!this.byKey.has(lock.key) && this.size < MAX_TRACKED)
      this.byKey.set(lock.key, new Blocker(lock, nowMs));
    const blocker = this.byKey.get(lock.key);
    blocker?.meet(holder, nowMs);
    return blocker;
  }

  /** A grant shows that the key makes progress. */
  onGrant(key: string): void {
    this.byKey.delete(key);
  }

  /** Replaces the waiters, and forgets the holders that no longer block any caller. */
  observe(waiters: readonly KeyWaiters[], nowMs: number): void {
    for (const blocker of this.byKey.values()) blocker.waiters = undefined;
    for (const ofKey of waiters) {
      const blocker = ofKey.isOutage ? undefined : this.meet(ofKey.lock, ofKey.holder, nowMs);
      if (blocker) blocker.waiters = ofKey;
    }
    for (const [key, blocker] of this.byKey) if (!blocker.isActive(nowMs)) this.byKey.delete(key);
  }

  /** The blockers to compare with the server, least recently checked first. */
  dueForCheck(nowMs: number): Blocker[] {
    const due = this.all.filter((blocker) => blocker.needsCheck(nowMs));
    return due.sort((a, b) => (a.checkedAtMs < b.checkedAtMs ? -1 : 1)).slice(0, MAX_CHECKED);
  }

  confirm(blocker: Blocker, snapshot: LockSnapshot | undefined, view: ClusterView): void {
    const { key } = blocker.lock;
    if (this.byKey.get(key) !== blocker) return;
    if (snapshot?.holders.length) blocker.confirm(snapshot, view);
    else this.byKey.delete(key);
  }

  /** Longest hold first. */
  stuck(nowMs: number): Blocker[] {
    return this.all.filter((blocker) => blocker.isStuck(nowMs)).sort((a, b) => a.sinceMs - b.sinceMs);
  }

  /** The age of the oldest stuck hold, by the pattern of the blocked callers. */
  oldestHoldsMs(nowMs: number): Map<string | undefined, number> {
    const oldestLast = this.stuck(nowMs).reverse();
    return new Map(oldestLast.map(({ lock, sinceMs }) => [lock.pattern, nowMs - sinceMs]));
  }

  report(nowMs: number): ReportedBlocker[] {
    return this.stuck(nowMs)
      .slice(0, MAX_REPORTED)
      .map(({ lock, owner = '', sinceMs, timeouts }) => ({
        ...reportedKey(lock.key, lock.name),
        owner,
        heldMs: Math.round(nowMs - sinceMs),
        timeouts,
      }));
  }
}
