/** The state machine of one claim on etcd. */
import { MAX_READS, WAITER_TIMEOUT_MS, TrackedClaim } from '../shared/tracked-claim.js';
import { asError } from '../../common/errors/errors.js';
import type { Claim, Grant, PendingClaim } from '../../spi/lock-backend.js';
import { abandoned } from '../shared/denied-claim.js';
import { holdersOf } from '../shared/queue-order.js';
import { EtcdFailure, isRejection, ServerError } from './client/etcd-failure.js';
import type { Entry } from './entry.js';
import { QueueEntryWriter } from './queue-entry-writer.js';
import type { Lease } from './lease.js';
import type { QueueView } from './wait-queues.js';
import { PredecessorWatcher } from './predecessor-watcher.js';
import type { PiggybackedRelease } from './piggybacked-release.js';
import type { ClaimHost } from './claim-host.js';

/** Attempts may overlap; `QueueEntryWriter` keeps their writes safe. */
export class ClaimState extends TrackedClaim<ClaimHost> {
  readonly writer: QueueEntryWriter;
  lease: Lease | undefined;
  /** ID of the dedicated lease that the lock had in the process it was adopted from; revoked at the end. */
  inheritedLease: string | undefined;
  /** Tracked only so that its entry expires. */
  isOrphan = false;
  /** The number of extensions with an unknown outcome, which may have moved the entry to another lease. */
  unconfirmedMoves = 0;
  /** The entry is gone or no longer belongs to the claim, so its end deletes nothing. */
  private isDetached = false;
  /** Number of attempts so far. One that timed out for its caller may still be running. */
  private attempts = 0;
  /** A claim that does not wait joins a non-empty queue only after a read showed room for it. */
  private isAdmitted = false;
  /** The waiter should retry: the lock may be available, or its entry lost. */
  private isNotified = false;
  /** An event has arrived since the latest background read began. */
  private isStale = false;
  private refreshing: Promise<void> | undefined;
  private hasWaited = false;
  private readonly watcher: PredecessorWatcher;
  private piggyback: PiggybackedRelease | undefined;
  private ending: Promise<boolean> | undefined;

  constructor(claim: Claim, host: ClaimHost) {
    super(claim, host);
    this.writer = new QueueEntryWriter(claim.key, host);
    const onChange = (): void => void this.refresh();
    this.watcher = new PredecessorWatcher(host.watches, {
      onChange,
      onUnblocked: () => this.onUnblocked(),
    });
  }

  private get own(): Entry | undefined {
    return this.writer.entry;
  }

  /** The entry, while the lock is held. */
  get held(): Entry | undefined {
    return this.state === 'holding' ? this.own : undefined;
  }

  /** A removal is in flight. */
  get isBusy(): boolean {
    return this.ending !== undefined;
  }

  /** Marks the lock as held and restarts its TTL. */
  hold(entry: Entry, ttlMs: number): void {
    if (this.state === 'ended') return;
    this.state = 'holding';
    this.writer.entry = entry;
    this.offered = undefined;
    this.watcher.stop();
    this.expireIn(ttlMs);
  }

  /** Takes charge of an untracked entry, and removes it after its TTL unless its owner returns. */
  expireOrphan(entry: Entry, lease: Lease): void {
    this.isOrphan = true;
    this.writer.entry = entry;
    this.lease = lease;
    this.expireIn(entry.ttlMs);
  }

  heartbeat(timeoutMs = WAITER_TIMEOUT_MS): void {
    if (this.state === 'waiting') this.expireIn(timeoutMs);
  }

  get shouldRetry(): boolean {
    return this.state !== 'waiting' || this.isNotified;
  }

  /** The claim stays blocked while these are unchanged. Undefined if the whole queue matters. */
  get watchedEntries(): readonly Entry[] | undefined {
    const { own, watcher } = this;
    return own && watcher.blocker && [own, watcher.blocker];
  }

  /**
   * Joins the queue or checks the claim's position.
   *
   * @param piggyback a release to apply in the same transaction
   */
  async acquire(piggyback?: PiggybackedRelease): Promise<Grant | PendingClaim> {
    const attempt = ++this.attempts;
    const { queue } = this.claim;
    this.isOrphan = false;
    this.piggyback = piggyback;
    const offered = this.takeOver();
    if (offered) return offered;
    this.waker.reset();
    if (this.state !== 'ended') this.expireIn(WAITER_TIMEOUT_MS);
    const response = await this.readUntilStable();
    if (!response) throw new EtcdFailure('the wait queue changes faster than it can be read', false, false);
    // A busy attempt that does not wait leaves nothing behind: no entry, lease or delayed request.
    if (!queue && 'busy' in response && attempt === this.attempts) await this.end();
    return response;
  }

  end(): Promise<boolean> {
    this.state = 'ended';
    this.waker.close();
    this.watcher.stop();
    return (this.ending ??= this.finish());
  }

  private async finish(): Promise<boolean> {
    try {
      if (this.isDetached) await this.writer.invalidateRequests();
      const wasThere = !this.isDetached && (await this.writer.remove());
      this.dispose();
      return wasThere;
    } finally {
      this.ending = undefined;
    }
  }

  /**
   * Ends the claim without a deletion, because the entry is gone or no longer belongs to it. A request with an unknown
   * outcome could create the entry again, so such a claim stays tracked until {@link end} has invalidated it.
   */
  detach(): void {
    this.state = 'ended';
    this.isDetached = true;
    this.waker.close();
    this.watcher.stop();
    if (this.writer.isSettled) this.dispose();
  }

  private dispose(): void {
    const { host, lease, inheritedLease } = this;
    host.forget(this);
    host.leases.discard(lease);
    if (inheritedLease !== undefined) host.leases.revoke(inheritedLease);
  }

  /** Offers the lock without a read, because the watch has proved that the entry is first. */
  private onUnblocked(): void {
    const { claim, own, lease, host } = this;
    const sentAtMs = lease?.coveredFrom(claim.ttlMs);
    if (this.shouldRetry || !own || sentAtMs === undefined) return;
    this.offered = { claim, fence: own.created, sentAtMs, cameAtMs: host.clock.now() };
    this.notify();
  }

  private notify(): void {
    this.isNotified = true;
    this.waker.notify();
  }

  /** Reads the queue in the background, and notifies the waiter if it should retry. */
  async refresh(): Promise<void> {
    if (this.shouldRetry) return;
    this.isStale = true;
    this.refreshing ??= this.readInBackground().finally(() => {
      this.refreshing = undefined;
      if (this.isStale) void this.refresh();
    });
    await this.refreshing;
  }

  private async readInBackground(): Promise<void> {
    try {
      const response = await this.readUntilStable(true);
      if (this.state !== 'waiting' || (response && !('fence' in response))) return;
      this.offered = response;
    } catch (error) {
      // The waiter's retry surfaces server errors.
      if (!(error instanceof EtcdFailure) && !this.hasEnded) this.host.report(asError(error));
    }
    this.notify();
  }

  private readonly isOwn = ({ owner }: Entry): boolean => owner === this.claim.owner;

  protected takeOver(): Grant | undefined {
    const { offered, claim } = this;
    this.offered = undefined;
    if (!offered || !this.own || this.state !== 'waiting') return undefined;
    const isFresh = this.host.clock.now() < offered.sentAtMs + claim.ttlMs / 2;
    if (claim.firm || !isFresh) return undefined;
    this.hold(this.own, claim.ttlMs);
    return offered;
  }

  /** @param isBackground neither marks the lock as held nor recreates a lost entry */
  private async readUntilStable(isBackground = false): Promise<Grant | PendingClaim | undefined> {
    for (let reads = 0; reads < MAX_READS; reads++) {
      if (isBackground) {
        if (!this.own || this.state !== 'waiting') return undefined;
        this.isStale = false;
      }
      const sentAtMs = this.host.clock.now();
      const view = await this.read();
      if (this.state === 'ended') throw abandoned(this.claim);
      const response = view && (await this.evaluate(view, sentAtMs, isBackground));
      if (response && ('fence' in response || !isBackground || !this.isStale)) return response;
    }
    return undefined;
  }

  /** Returns undefined if the caller must retry. */
  private async read(): Promise<QueueView | undefined> {
    const { claim, host, own } = this;
    if (!this.lease) {
      const granted = await host.leases.for(claim.ttlMs);
      this.lease ??= granted;
      if (this.hasEnded || this.lease !== granted) host.leases.discard(granted);
    }
    if (this.state === 'ended') throw abandoned(claim);
    const { lease } = this;
    const alive = lease.cover(claim.ttlMs);
    try {
      const reading = own ? host.queues.readUpTo(claim, own) : this.join(lease);
      return alive ? (await Promise.all([reading, alive]))[0] : await reading;
    } catch (error) {
      if (!lease.hasEnded && !isRejection(error, ServerError.noLease)) throw error;
      // The lease has expired with all its keys.
      lease.hasEnded = true;
      if (this.lease === lease) this.lease = undefined;
      this.writer.entry = undefined;
      return undefined;
    }
  }

  private join(lease: Lease): Promise<QueueView | undefined> {
    const { claim, piggyback } = this;
    const { epochKey } = this.host;
    if (!epochKey.isOpen) return epochKey.open().then(() => undefined);
    this.piggyback = undefined;
    return this.writer.join(claim, lease, !claim.queue && !this.isAdmitted, piggyback);
  }

  /** Returns undefined if the queue must be read again. */
  private async evaluate(
    view: QueueView,
    sentAtMs: number,
    isBackground: boolean,
  ): Promise<Grant | PendingClaim | undefined> {
    const { claim, host } = this;
    const { waitQueue } = view;
    const at = waitQueue.findIndex(this.isOwn);
    this.writer.entry = waitQueue[at];
    if (!this.own) {
      this.isAdmitted = holdersOf([...waitQueue, claim]).length > waitQueue.length;
      if (claim.queue || this.isAdmitted) return undefined;
      this.writer.recycleName();
      const busy = await host.describeBlocker(waitQueue, waitQueue.length);
      return busy && this.place(busy);
    }
    if (at < holdersOf(waitQueue).length) {
      this.notifySuccessor(waitQueue, at);
      if (!isBackground) this.hold(this.own, claim.ttlMs);
      return { claim, fence: this.own.created, sentAtMs };
    }
    this.hasWaited = true;
    const busy = await host.describeBlocker(waitQueue, at, view.count);
    if (!busy) return undefined;
    if (claim.queue) this.waitFor(view, at);
    return this.place(busy);
  }

  private waitFor(view: QueueView, at: number): void {
    if (this.state !== 'waiting') return;
    this.isNotified = false;
    this.watcher.watch(this.claim, view, at);
  }

  /** A semaphore waiter watches its predecessor, whose grant would otherwise cause no event. */
  private notifySuccessor(waitQueue: readonly Entry[], at: number): void {
    const { claim, host } = this;
    if (claim.mode !== 'permits' || !this.hasWaited || at === waitQueue.length - 1) return;
    this.hasWaited = false;
    // Polling covers a failure.
    host.queues.touch(waitQueue[at]!).then(
      (modified) => {
        if (this.own && modified) this.writer.entry = { ...this.own, modified };
      },
      () => undefined,
    );
  }
}
