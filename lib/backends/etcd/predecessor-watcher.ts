/** Watches the etcd entries that block a waiter. */
import type { Clock } from '../../common/time/clock.js';
import type { Claim } from '../../spi/lock-backend.js';
import { blockerOf, type PredecessorListener } from '../shared/queue-order.js';
import type { Watcher } from './client/watcher.js';
import type { Entry, EntryNames } from './entry.js';
import { QueueWatch } from './queue-watch.js';
import { SHORT_QUEUE, type QueueView } from './wait-queues.js';

/** The open queue watches of this process, by key. */
export class QueueWatches {
  private readonly queues = new Map<string, QueueWatch>();

  constructor(
    readonly names: EntryNames,
    readonly watcher: Watcher,
    private readonly clock: Clock,
  ) {}

  forKey(key: string): QueueWatch {
    let forKey = this.queues.get(key);
    if (!forKey) {
      forKey = new QueueWatch(this.names.rangeOf(key), this.watcher, this.clock, () =>
        this.queues.delete(key),
      );
      this.queues.set(key, forKey);
    }
    return forKey;
  }

  close(): void {
    for (const forKey of this.queues.values()) forKey.close();
    this.queues.clear();
  }
}

/**
 * An exclusive waiter near the head tracks all deletions, and so acquires without a read. Others watch their blocker.
 */
export class PredecessorWatcher {
  /** Undefined if the whole queue is watched. */
  blocker: Entry | undefined;
  private unwatch: (() => void) | undefined;

  constructor(
    private readonly watches: QueueWatches,
    private readonly listener: PredecessorListener,
  ) {}

  /** @param at the waiter's position */
  watch(claim: Claim, view: QueueView, at: number): void {
    const { waitQueue, isComplete } = view;
    const node = blockerOf(waitQueue, at);
    // In a long queue, each deletion would be sent to too many waiters.
    const tracksDeletions = claim.mode === 'exclusive' && isComplete && at < SHORT_QUEUE;
    const isWatched = this.unwatch !== undefined && node?.name === this.blocker?.name;
    this.blocker = node;
    // A new watch rereads the queue if etcd has changed since `view`, so the same blocker keeps its watch.
    if (isWatched && !tracksDeletions) return;
    this.stop();
    if (tracksDeletions) this.follow(claim, view, at);
    else this.watchOne(claim, view, node);
  }

  stop(): void {
    this.unwatch?.();
    this.unwatch = undefined;
  }

  /** Deletions are enough to decide, because no entry can be inserted ahead. */
  private follow({ key }: Claim, { waitQueue, revision }: QueueView, at: number): void {
    const own = waitQueue[at]?.name ?? '';
    let ahead = waitQueue.slice(0, at);
    // After a gap its own entry may be gone, so only a new read can grant the lock.
    let hasGap = false;
    const onGone = (names: ReadonlySet<string>): void => {
      if (hasGap || names.has(own)) return this.listener.onChange();
      ahead = ahead.filter(({ name }) => !names.has(name));
      this.blocker = ahead.at(-1) ?? this.blocker;
      if (ahead.length === 0) this.listener.onUnblocked();
    };
    const onGap = (): void => {
      hasGap = true;
      this.listener.onChange();
    };
    this.unwatch = this.watches.forKey(key).subscribe({ revision, onGone, onGap });
  }

  private watchOne({ key, mode }: Claim, view: QueueView, node: Entry | undefined): void {
    const { names, watcher } = this.watches;
    const where = node ? { key: node.name } : names.rangeOf(key);
    const what = mode === 'permits' && node ? where : { ...where, filters: ['NOPUT'] as const };
    let wasBroken = false;
    this.unwatch = watcher.watch(what, {
      onBreak: () => void (wasBroken = true),
      onBegin: (revision) => (wasBroken || revision > view.revision) && this.listener.onChange(),
      onEvents: () => this.listener.onChange(),
    });
  }
}
