/** Tracks the current leader of a group, for `whoLeads` and `leader$`. */
import { Observable, type Subscriber } from 'rxjs';
import type { LockSnapshot } from '../spi/lock-backend.js';
import type { Clock } from '../common/time/clock.js';
import type { LeaderInfo } from '../common/errors/errors.js';
import { PollLoop } from '../common/time/poll-loop.js';
import { detached } from '../core/context/scope-storage.js';
import { leaderKey, parseLeaderOwner } from './leadership-settings.js';
import { serializable } from '../common/json/serializable.js';

/** The leader of a group. */
export interface Leader extends LeaderInfo {
  /** The election group. */
  readonly group: string;
}

const MIN_POLL_MS = 100;

/**
 * Caches the leader from local election results and from server polls. Polls only while there are subscribers, and
 * never lets an older response overwrite a local result.
 */
export class LeaderWatcher {
  /** Emits the current leader (null for none), then each change. Never errors. */
  readonly changes: Observable<Leader | null>;
  private readonly subscribers = new Set<Subscriber<Leader | null>>();
  /** Subscribers that have not received a value yet. */
  private readonly awaitingFirstValue = new Set<Subscriber<Leader | null>>();
  private cached: { readonly leader: Leader | null; readonly atMs: number } | undefined;
  private pendingRead: Promise<Leader | null> | undefined;
  /** Incremented on each local change, to discard responses that predate it. */
  private localVersion = 0;
  private readonly loop: PollLoop;
  private readonly pollMs: number;

  constructor(
    private readonly group: string,
    private readonly clock: Clock,
    private readonly inspect: (key: string) => Promise<LockSnapshot | null>,
    retryMs: number,
    /** Called when the last subscriber or read has ended. */
    private readonly onUnused: () => void,
  ) {
    this.pollMs = Math.max(MIN_POLL_MS, retryMs);
    this.loop = new PollLoop({ clock, poll: () => this.poll() });
    this.changes = new Observable((subscriber) => {
      const isFirst = this.subscribers.size === 0;
      this.subscribers.add(subscriber);
      if (this.cached && (!isFirst || this.isFresh)) subscriber.next(this.cached.leader);
      else this.awaitingFirstValue.add(subscriber);
      if (isFirst) void this.loop.wake();
      return () => {
        this.subscribers.delete(subscriber);
        this.awaitingFirstValue.delete(subscriber);
        if (this.subscribers.size > 0) return;
        this.loop.cancel();
        if (!this.pendingRead) this.onUnused();
      };
    });
  }

  /** Reads the leader from the server. Concurrent callers share one request. */
  async read(): Promise<Leader | null> {
    return (this.pendingRead ??= this.readFromServer());
  }

  /** Returns a fresh cached value or reads the server; undefined if that fails. */
  async readCached(): Promise<Leader | null | undefined> {
    if (this.isFresh) return this.cached?.leader;
    return this.read().catch(() => undefined);
  }

  /** Records that this instance was elected or has stepped down. */
  recordLocal(leader: Leader | null): void {
    this.localVersion++;
    this.update(leader);
    if (!leader && this.subscribers.size > 0) void this.loop.wake();
  }

  close(): void {
    this.loop.cancel();
    for (const subscriber of this.subscribers) subscriber.complete();
  }

  private async readFromServer(): Promise<Leader | null> {
    const { localVersion } = this;
    try {
      const snapshot = await this.inspect(leaderKey(this.group));
      // a holder with a state no longer leads; its key is only blocked for a while
      const holder = snapshot?.holders.find(({ state }) => state === undefined);
      const leader = holder
        ? serializable({ group: this.group, ...parseLeaderOwner(holder.owner), term: holder.fence })
        : null;
      if (localVersion === this.localVersion) this.update(leader);
      return leader;
    } finally {
      this.pendingRead = undefined;
      if (this.subscribers.size === 0) this.onUnused();
    }
  }

  private update(leader: Leader | null): void {
    const before = this.cached;
    this.cached = { leader, atMs: this.clock.now() };
    const hasChanged = !before || before.leader?.term !== leader?.term;
    // copied, because a subscriber added during the loop gets the value on subscription
    const subscribers = [...this.subscribers];
    detached(() => {
      for (const subscriber of subscribers) {
        if (this.awaitingFirstValue.delete(subscriber) || hasChanged) subscriber.next(leader);
      }
    });
  }

  private get isFresh(): boolean {
    return this.cached !== undefined && this.clock.now() - this.cached.atMs < this.pollMs;
  }

  /** Returns the delay until the next poll. */
  private async poll(): Promise<number> {
    // a failed poll says nothing about the leader
    if (this.subscribers.size > 0) await this.read().catch(() => undefined);
    return this.subscribers.size > 0 ? this.pollMs : Infinity;
  }
}
