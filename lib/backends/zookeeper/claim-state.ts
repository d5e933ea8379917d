import { asError } from '../../common/errors.js';
import type { Clock } from '../../common/clock.js';
import type { Busy, Claim, Grant, Place } from '../../spi/lock-backend.js';
import { abandoned } from '../shared/denied-claim.js';
import { nextTick } from '../../common/native-scheduling.js';
import { Waker } from '../shared/waker.js';
import { ClaimedNode } from './claimed-node.js';
import { ZookeeperConnectionLoss } from './client/zookeeper-failure.js';
import { HolderLookup } from './holder-lookup.js';
import type { LockTree } from './lock-tree.js';
import { PredecessorWatcher } from './predecessor-watcher.js';
import type { LockNode } from './node-name.js';
import { holdersOf } from '../shared/queue-order.js';
import { SerialExecutor } from './serial-executor.js';

/** Whoever waits and is not asked about for so long is dropped from the line: three polls, and a little. */
const WAITER_TIMEOUT_MS = 1_000;
/** Each look that comes to nothing is one at a line that changed under it. */
const MAX_READS = 100;

/** What a stake needs of its backend. */
export interface ClaimHost {
  readonly clock: Clock;
  readonly tree: LockTree;
  /** One more step of that claim, whatever became of this stake. */
  acquire(claim: Claim): Promise<Grant | Place>;
  /** It has nothing on the servers any more. */
  forget(claimState: ClaimState): void;
  /** Its node may have changed between ephemeral and persistent. */
  recount(claimState: ClaimState): void;
  /** It is due earlier than before. */
  scheduleExpiry(atMs: number): void;
  report(error: Error): void;
}

/**
 * What one claim has on the servers: a node that holds the key, or waits for it. The servers keep it for as long as the
 * session lasts, which is that of the whole process; so it is ended from here when its own time is over.
 */
export class ClaimState {
  private readonly node: ClaimedNode;
  private state: 'waiting' | 'holding' | 'ended' = 'waiting';
  private readonly executor = new SerialExecutor();
  private readonly waker: Waker;
  /** The lock, when it came with an event. */
  private offered: Grant | undefined;
  /** Something happened to whoever is in the way. */
  private isStale = false;
  private hasWaited = false;
  /** Its lease is to last longer than a session can. */
  private outlivesSession = false;
  private readonly watcher: PredecessorWatcher;
  private readonly holderLookup: HolderLookup;
  expiresAtMs = Infinity;
  /** As its node says. */
  ttlMs: number;

  constructor(
    public claim: Claim,
    private readonly host: ClaimHost,
  ) {
    this.ttlMs = claim.ttlMs;
    this.node = new ClaimedNode(host.tree, claim);
    this.holderLookup = new HolderLookup(host.tree, claim.key);
    this.waker = new Waker((error) => host.report(error));
    this.watcher = new PredecessorWatcher(host.tree, host.clock, {
      onUnblocked: () => this.onUnblocked(),
      onChange: () => this.refresh(),
    });
  }

  /** Its node, while it has the key; undefined also when that may have another one in its place by now. */
  get held(): string | undefined {
    return this.state === 'holding' && !this.node.isUncertain ? this.node.name : undefined;
  }

  /** Something of it may be on the servers. */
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

  get hasEnded(): boolean {
    return this.state === 'ended';
  }

  /** Its node goes at its time, and not with the session. */
  get isLasting(): boolean {
    return this.node.isTimed;
  }

  /** Whether a step of it is under way. */
  get isBusy(): boolean {
    return this.executor.isBusy;
  }

  /** Its lease, or the patience with its silence, counts anew. */
  hold(ttlMs: number): void {
    if (this.state === 'ended') return;
    this.state = 'holding';
    this.offered = undefined;
    this.ttlMs = ttlMs;
    this.host.recount(this);
    this.expireIn(ttlMs);
  }

  /** A sign of life; true when it should ask. */
  heartbeat(): boolean {
    if (this.state !== 'waiting') return true;
    this.expireIn(WAITER_TIMEOUT_MS);
    this.host.tree.heartbeat(this.claim.ttlMs / 4);
    const { isStale } = this;
    if (!isStale) this.watcher.recheck(this.claim);
    return isStale;
  }

  /**
   * Joins the line, or looks how it stands there.
   *
   * @param isLasting when the lease is to last longer than a session can
   */
  acquire(isLasting = false): Promise<Grant | Place> {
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

  /** Removes all that it has; true when it had something. To be repeated when that fails. */
  end(): Promise<boolean> {
    this.state = 'ended';
    this.waker.close();
    return this.executor.run(async () => {
      // a step that was under way may have begun to watch
      this.watcher.stop();
      const wasThere = await this.node.remove();
      this.host.forget(this);
      return wasThere;
    });
  }

  /** Leaves a node in its place that keeps the key busy for so long; undefined when it had none. */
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
   * Goes on with a lease by another node: one that another process or session began, that is to last longer than a session,
   * or of which an answer was lost. False when it has gone.
   */
  adopt({ claim: { ttlMs }, fence }: Grant, isLasting: boolean): Promise<boolean> {
    // should it be there, and nobody ask again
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

  /** The session is over, and everything of it. */
  onSessionExpired(): void {
    this.state = 'ended';
    this.waker.notify();
  }

  private expireIn(ms: number): void {
    this.expiresAtMs = this.host.clock.now() + ms;
    this.host.scheduleExpiry(this.expiresAtMs);
  }

  /**
   * What was granted is kept beyond the session: a tick that was begun stays begun after a crash. Also when it is kept so
   * already: its time counts from the last node.
   */
  private async persist(): Promise<Grant> {
    const { claim, host, node } = this;
    const sentAtMs = host.clock.now();
    const name = await node.replace('lasting', claim.ttlMs);
    if (name === undefined) throw new ZookeeperConnectionLoss('its node was deleted concurrently', true);
    return { claim, fence: node.fence, sentAtMs };
  }

  private takeOver(): Grant | undefined {
    const { offered, claim } = this;
    const nowMs = this.host.clock.now();
    this.offered = undefined;
    if (!offered || this.state !== 'waiting') return undefined;
    // the servers count from the look that found it
    const isFresh = nowMs < offered.sentAtMs + claim.ttlMs / 2;
    if (claim.firm || this.outlivesSession || !isFresh) return undefined;
    this.hold(claim.ttlMs);
    // that can wait until whoever gets the lock has had his turn
    nextTick(() => this.watcher.stop());
    return { ...offered, cameAtMs: nowMs };
  }

  private async readUntilStable(): Promise<Grant | Place> {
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
   * Undefined when the line changed meanwhile.
   *
   * @param sinceMs a lease counts from then, or from later
   */
  private async evaluate(waitQueue: LockNode[], sinceMs: number): Promise<Grant | Place | undefined> {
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

  private place(busy: Busy): Place {
    return {
      busy,
      onHint: (wake) => this.waker.listen(wake),
      retry: () => this.host.acquire(this.claim),
      takeOver: () => this.takeOver(),
    };
  }

  /** Who wants permits goes by the one before, and cannot see that it has come in. */
  private notifySuccessor(waitQueue: readonly LockNode[], at: number): void {
    const { claim, host } = this;
    if (claim.mode !== 'permits' || !this.hasWaited || at === waitQueue.length - 1) return;
    this.hasWaited = false;
    // whoever misses it asks again by itself
    host.tree.write(claim.key, waitQueue[at]?.name ?? '', claim).catch(() => undefined);
  }

  /** The way is clear, by the word of the servers, so it holds the key; unless they may have ended its session meanwhile. */
  private onUnblocked(): void {
    const { claim, host, node } = this;
    const { committedAtMs } = host.tree.session;
    if (this.executor.isBusy || committedAtMs < host.clock.now() - claim.ttlMs / 3) return this.refresh();
    if (this.state !== 'waiting' || this.isStale) return;
    this.isStale = true;
    this.offered = { claim, fence: node.fence, sentAtMs: committedAtMs };
    this.waker.notify();
  }

  /** Something happened to whoever is in the way: only a look tells what it means. */
  private refresh(): void {
    // its own node may have gone, right behind the one before it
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
        // it asks by itself, and hears what is wrong
        if (!(asError(error) instanceof ZookeeperConnectionLoss)) this.host.report(asError(error));
        this.waker.notify();
      });
  }

  /** Undefined when it has no place any more. */
  private async reread(): Promise<Grant | Place | undefined> {
    for (let reads = 0; reads < MAX_READS && this.state === 'waiting' && this.node.name; reads++) {
      const waitQueue = await this.host.tree.localQueue(this.claim.key);
      if (!waitQueue.some(({ name }) => name === this.node.name)) return undefined;
      const response = await this.evaluate(waitQueue, this.host.clock.now() - this.claim.ttlMs / 3);
      if (response) return response;
    }
    return undefined;
  }
}
