/** The state machine of one claim on ZooKeeper. */
import { MAX_READS, WAITER_TIMEOUT_MS, type ClaimTracker, TrackedClaim } from '../shared/tracked-claim.js';
import { asError } from '../../common/errors/errors.js';
import type { Claim, Grant, PendingClaim } from '../../spi/lock-backend.js';
import { abandoned } from '../shared/denied-claim.js';
import { nextTick } from '../../common/async/native-scheduling.js';
import { ClaimedNode } from './claimed-node.js';
import { ZookeeperConnectionLoss } from './client/zookeeper-failure.js';
import { HolderLookup } from './holder-lookup.js';
import type { LockTree } from './lock-tree.js';
import { PredecessorWatcher } from './predecessor-watcher.js';
import type { LockNode } from './node-name.js';
import { holdersOf } from '../shared/queue-order.js';
import { SerialExecutor } from './serial-executor.js';

/** The backend services that a claim depends on. */
export interface ClaimHost extends ClaimTracker {
  readonly tree: LockTree;
  /** Its node may have changed between ephemeral and persistent. */
  recount(claimState: ClaimState): void;
}

/** Operations on the node run one at a time. */
export class ClaimState extends TrackedClaim<ClaimHost> {
  private readonly node: ClaimedNode;
  private readonly executor = new SerialExecutor();
  /** The blocker has changed since the last read. */
  private isStale = false;
  private hasWaited = false;
  /** The TTL exceeds the longest session. */
  private outlivesSession = false;
  private readonly watcher: PredecessorWatcher;
  private readonly holderLookup: HolderLookup;
  /** The TTL stored in the node. */
  ttlMs: number;

  constructor(claim: Claim, host: ClaimHost) {
    super(claim, host);
    this.ttlMs = claim.ttlMs;
    this.node = new ClaimedNode(host.tree, claim);
    this.holderLookup = new HolderLookup(host.tree, claim.key);
    this.watcher = new PredecessorWatcher(host.tree, host.clock, {
      onUnblocked: () => this.onUnblocked(),
      onChange: () => this.refresh(),
    });
  }

  /** The node's name while the lock is held, unless a replacement has an unknown outcome. */
  get held(): string | undefined {
    return this.state === 'holding' && !this.node.isUncertain ? this.node.name : undefined;
  }

  /** Whether a node may exist. */
  get hasNode(): boolean {
    return this.node.mayExist;
  }

  get nodeName(): string | undefined {
    return this.node.name;
  }

  /** Whether it may have a node whose creation was never confirmed. */
  get isUncertain(): boolean {
    return this.node.isUncertain;
  }

  /** The node expires by time instead of with the session. */
  get isLasting(): boolean {
    return this.node.isTimed;
  }

  /** Whether an operation is in flight. */
  get isBusy(): boolean {
    return this.executor.isBusy;
  }

  /** Marks the lock as held and restarts its TTL. */
  hold(ttlMs: number): void {
    if (this.state === 'ended') return;
    this.state = 'holding';
    this.offered = undefined;
    this.ttlMs = ttlMs;
    this.host.recount(this);
    this.expireIn(ttlMs);
  }

  /** Returns true if the waiter should retry. */
  heartbeat(): boolean {
    if (this.state !== 'waiting') return true;
    this.expireIn(WAITER_TIMEOUT_MS);
    this.host.tree.heartbeat(this.claim.ttlMs / 4);
    const { isStale } = this;
    if (!isStale) this.watcher.recheck(this.claim);
    return isStale;
  }

  /**
   * Joins the queue or checks the claim's position.
   *
   * @param isLasting whether the TTL exceeds the longest session
   */
  acquire(isLasting = false): Promise<Grant | PendingClaim> {
    this.outlivesSession = isLasting;
    const offered = this.takeOver();
    if (offered) return Promise.resolve(offered);
    return this.executor.run(async () => {
      this.waker.reset();
      if (this.state !== 'ended') this.expireIn(WAITER_TIMEOUT_MS);
      const found = await this.readUntilStable();
      const response = 'fence' in found && this.outlivesSession ? await this.persist() : found;
      if (this.state === 'ended') throw abandoned(this.claim);
      if ('fence' in response) this.hold(this.claim.ttlMs);
      else if (this.claim.queue) this.expireIn(WAITER_TIMEOUT_MS);
      return response;
    });
  }

  end(): Promise<boolean> {
    this.state = 'ended';
    this.waker.close();
    return this.executor.run(async () => {
      // The preceding operation may have set a watch.
      this.watcher.stop();
      const wasThere = await this.node.remove();
      this.host.forget(this);
      return wasThere;
    });
  }

  /** Replaces the node with one that keeps the key busy. Returns undefined if the lock was not held. */
  linger(lingerMs: number): Promise<string | undefined> {
    return this.executor.run(async () => {
      if (this.state !== 'holding') return undefined;
      const name = await this.node.replace('lingering', lingerMs);
      this.state = 'ended';
      this.host.forget(this);
      return name;
    });
  }

  /**
   * Continues a lease with a new node, because it began in another session, must outlive this one, or had a response
   * lost. Returns false if the lease is gone.
   */
  adopt({ claim: { ttlMs }, fence }: Grant, isLasting: boolean): Promise<boolean> {
    // The node must expire even if this response is lost and never retried.
    this.expireIn(ttlMs);
    return this.executor.run(async () => {
      if (this.state === 'ended') return false;
      const name = await this.node.takeOver(isLasting ? 'lasting' : undefined, ttlMs, fence);
      if (name !== undefined) {
        this.hold(ttlMs);
        return true;
      }
      this.state = 'ended';
      this.host.forget(this);
      return false;
    });
  }

  onSessionExpired(): void {
    this.state = 'ended';
    this.waker.notify();
  }

  /**
   * Makes the grant outlive the session, so that a claimed job tick survives a crash. An already timed node is
   * rewritten, which restarts its TTL.
   */
  private async persist(): Promise<Grant> {
    const { claim, host, node } = this;
    const sentAtMs = host.clock.now();
    const name = await node.replace('lasting', claim.ttlMs);
    if (name === undefined) throw new ZookeeperConnectionLoss('its node was deleted concurrently', true);
    return { claim, fence: node.fence, sentAtMs };
  }

  protected takeOver(): Grant | undefined {
    const { offered, claim } = this;
    const nowMs = this.host.clock.now();
    this.offered = undefined;
    if (!offered || this.state !== 'waiting') return undefined;
    // The lease counts from the request that proved the session alive.
    const isFresh = nowMs < offered.sentAtMs + claim.ttlMs / 2;
    if (claim.firm || this.outlivesSession || !isFresh) return undefined;
    this.hold(claim.ttlMs);
    // Deferred, so that the new holder runs first.
    nextTick(() => this.watcher.stop());
    return { ...offered, cameAtMs: nowMs };
  }

  private async readUntilStable(): Promise<Grant | PendingClaim> {
    for (let reads = 0; reads < MAX_READS; reads++) {
      const sinceMs = this.host.clock.now();
      if (this.state === 'ended') throw abandoned(this.claim);
      const waitQueue = await this.node.ensureQueued();
      const response = waitQueue && (await this.evaluate(waitQueue, sinceMs));
      if (response) return response;
    }
    throw new ZookeeperConnectionLoss('the wait queue changes faster than it can be read', true);
  }

  /**
   * Returns undefined if the queue must be read again.
   *
   * @param sinceMs the earliest acceptable start of the lease
   */
  private async evaluate(waitQueue: LockNode[], sinceMs: number): Promise<Grant | PendingClaim | undefined> {
    const { claim, node } = this;
    const at =
      node.name === undefined ? waitQueue.length : waitQueue.findIndex(({ name }) => name === node.name);
    if (at < 0) return undefined;
    if (at < holdersOf(waitQueue).length) {
      const { tree } = this.host;
      const isKnownAlive = tree.session.committedAtMs >= sinceMs;
      if (!isKnownAlive && !(await tree.exists(claim.key, node.name ?? ''))) return undefined;
      this.notifySuccessor(waitQueue, at);
      return { claim, fence: node.fence, sentAtMs: tree.session.committedAtMs };
    }
    this.hasWaited = true;
    if (claim.queue) this.isStale = false;
    const [busy, isWatched] = await Promise.all([
      this.holderLookup.busy(waitQueue, at),
      !claim.queue || this.watcher.watch(claim, waitQueue, at, node.name),
    ]);
    if (!busy || !isWatched) return undefined;
    if (!claim.queue) {
      await this.node.remove();
      // a resent claim may create another node, which must expire too
      if (!this.executor.hasQueued) this.host.forget(this);
    }
    return this.place(busy);
  }

  /** A semaphore waiter watches its predecessor, whose grant would otherwise cause no event. */
  private notifySuccessor(waitQueue: readonly LockNode[], at: number): void {
    const { claim, host } = this;
    if (claim.mode !== 'permits' || !this.hasWaited || at === waitQueue.length - 1) return;
    this.hasWaited = false;
    // Polling covers a failure.
    host.tree.write(claim.key, waitQueue[at]?.name ?? '', claim).catch(() => undefined);
  }

  /** Offers the lock without a read, if the session was recently proved alive. */
  private onUnblocked(): void {
    const { claim, host, node } = this;
    const { committedAtMs } = host.tree.session;
    if (this.executor.isBusy || committedAtMs < host.clock.now() - claim.ttlMs / 3) return this.refresh();
    if (this.state !== 'waiting' || this.isStale) return;
    this.isStale = true;
    this.offered = { claim, fence: node.fence, sentAtMs: committedAtMs };
    this.waker.notify();
  }

  /** Reads the queue in the background, and notifies the waiter if it should retry. */
  private refresh(): void {
    // The claim's node may have been deleted right after its predecessor.
    this.offered = undefined;
    if (this.state !== 'waiting' || this.isStale) return;
    this.isStale = true;
    this.executor
      .run(async () => {
        if (this.state !== 'waiting') return;
        const response = await this.reread();
        if (response && !('fence' in response)) return;
        this.offered = response;
        this.isStale = true;
        this.waker.notify();
      })
      .catch((error: unknown) => {
        // The waiter's retry surfaces connection errors.
        if (!(asError(error) instanceof ZookeeperConnectionLoss)) this.host.report(asError(error));
        this.waker.notify();
      });
  }

  /** Returns undefined if the claim is no longer queued. */
  private async reread(): Promise<Grant | PendingClaim | undefined> {
    for (let reads = 0; reads < MAX_READS && this.state === 'waiting' && this.node.name; reads++) {
      const waitQueue = await this.host.tree.localQueue(this.claim.key);
      if (!waitQueue.some(({ name }) => name === this.node.name)) return undefined;
      const response = await this.evaluate(waitQueue, this.host.clock.now() - this.claim.ttlMs / 3);
      if (response) return response;
    }
    return undefined;
  }
}
