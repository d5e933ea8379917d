/** Shares one etcd watch among the local waiters for a key. */
import type { Clock, Timer } from '../../common/time/clock.js';
import type { Event } from './client/messages.js';
import type { WatchListener, WatchTarget, Watcher } from './client/watcher.js';

/** Recent deletions are replayed to waiters that subscribe shortly after joining. */
const MAX_HISTORY = 64;
/** Keeps an unused watch open, because the next local waiter usually follows at once. */
const IDLE_MS = 100;

export interface DeletionListener {
  /** The revision at which the waiter read the queue. */
  readonly revision: bigint;
  /** Receives the entries deleted by one transaction after that revision. */
  onGone(names: ReadonlySet<string>): void;
  /** A deletion may have been missed. */
  onGap(): void;
}

interface Deletion {
  readonly revision: bigint;
  readonly names: ReadonlySet<string>;
}

/** Delivers every deletion in revision order, or else reports a gap. */
export class QueueWatch implements WatchListener {
  private readonly listeners = new Set<DeletionListener>();
  private readonly history: Deletion[] = [];
  /** The history is complete after this revision. Undefined until the watch has started. */
  private since: bigint | undefined;
  private wasBroken = false;
  private readonly unwatch: () => void;
  private timer: Timer | undefined;

  constructor(
    waitQueue: WatchTarget,
    watcher: Watcher,
    private readonly clock: Clock,
    private readonly onIdle: () => void,
  ) {
    this.unwatch = watcher.watch({ ...waitQueue, filters: ['NOPUT'] }, this);
  }

  /** @returns a function that unsubscribes */
  subscribe(listener: DeletionListener): () => void {
    this.listeners.add(listener);
    if (this.since !== undefined && this.since > listener.revision) listener.onGap();
    else for (const deletion of this.history) notify(listener, deletion);
    return () => {
      if (this.listeners.delete(listener) && this.listeners.size === 0) this.closeWhenIdle();
    };
  }

  onBegin(revision: bigint): void {
    this.since = revision;
    this.history.length = 0;
    for (const listener of this.listeners)
      if (this.wasBroken || listener.revision < revision) listener.onGap();
  }

  onBreak(): void {
    this.wasBroken = true;
    this.since = undefined;
    this.history.length = 0;
  }

  onEvents(events: readonly Event[]): void {
    // All events of a revision arrive in one message.
    for (const [revision, names] of byRevision(events)) {
      const deletion = { revision: BigInt(revision), names };
      this.history.push(deletion);
      if (this.history.length > MAX_HISTORY) this.since = this.history.shift()!.revision;
      for (const listener of this.listeners) notify(listener, deletion);
    }
  }

  close(): void {
    this.timer?.clear();
    this.unwatch();
  }

  private closeWhenIdle(): void {
    this.timer ??= this.clock.setTimer(
      () => {
        this.timer = undefined;
        if (this.listeners.size > 0) return;
        this.close();
        this.onIdle();
      },
      IDLE_MS,
      true,
    );
  }
}

function notify(listener: DeletionListener, { revision, names }: Deletion): void {
  if (revision > listener.revision) listener.onGone(names);
}

function byRevision(events: readonly Event[]): Map<string, Set<string>> {
  const all = new Map<string, Set<string>>();
  for (const { kv } of events) {
    const names = all.get(kv.modRevision);
    if (names) names.add(kv.key);
    else all.set(kv.modRevision, new Set([kv.key]));
  }
  return all;
}
