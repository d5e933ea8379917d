import type { Claim } from '../../spi/lock-backend.js';
import { ZookeeperConnectionLoss } from './client/zookeeper-failure.js';
import { fenceOf, QueueReadError, type LockTree } from './lock-tree.js';
import { isExhausted, ownerIdOf, parseNode, stemOf, type LockNode, type Timed } from './node-name.js';
import { holdersOf } from '../shared/queue-order.js';

/** Creates, replaces and deletes the znode of one claim, and finds it again after a lost response. */
export class ClaimedNode {
  private node: { readonly name: string; readonly fence: bigint } | undefined;
  /** A node may exist whose creation was never confirmed. */
  isUncertain = false;
  /** The key's sequence counter is exhausted: the claim waits without a node until it can be reset. */
  private awaitsReset = false;

  constructor(
    private readonly tree: LockTree,
    private readonly claim: Claim,
  ) {}

  get name(): string | undefined {
    return this.node?.name;
  }

  get fence(): bigint {
    return this.node?.fence ?? 0n;
  }

  get mayExist(): boolean {
    return this.node !== undefined || this.isUncertain;
  }

  /** The node expires by time instead of with the session. */
  get isTimed(): boolean {
    return parseNode(this.name ?? '')?.timed !== undefined;
  }

  /** Creates the node if necessary and returns the queue, or undefined if the caller must retry. */
  async ensureQueued(): Promise<LockNode[] | undefined> {
    if (this.isUncertain) await this.find();
    const { key, owner } = this.claim;
    const waitQueue = this.node ? await this.tree.readQueue(key) : await this.join();
    if (waitQueue.some((node) => node.name === this.name && isExhausted(node))) {
      this.awaitsReset = true;
      await this.remove();
      return undefined;
    }
    const exists = !this.node || waitQueue.some(({ name }) => name === this.name);
    const older = waitQueue.find(
      (one) => one.timed === 'lasting' && one.name !== this.name && one.ownerId === ownerIdOf(owner),
    );
    if (exists && !older) return waitQueue;
    if (older) await this.resumeWith(older);
    else this.node = undefined;
    return undefined;
  }

  /** Returns whether a node was deleted. */
  async remove(): Promise<boolean> {
    const { tree, claim } = this;
    const names = this.isUncertain ? (await this.all()).map(({ name }) => name) : [this.name ?? []].flat();
    const removed = await Promise.all(names.map((name) => tree.remove(claim.key, name)));
    // the server keeps a container whose first child never arrived
    if (this.isUncertain && names.length === 0) await tree.removeKey(claim.key);
    this.node = undefined;
    this.isUncertain = false;
    return removed.includes(true);
  }

  /** Replaces the node with a timed one. Returns undefined if it is gone. */
  replace(timed: Timed, ttlMs: number): Promise<string | undefined> {
    return this.replaceNode(parseNode(this.name ?? ''), timed, ttlMs, this.fence);
  }

  /** Replaces the owner's holding node with one of this session. Returns undefined if there is none. */
  async takeOver(timed: Timed | undefined, ttlMs: number, fence: bigint): Promise<string | undefined> {
    const { tree, claim } = this;
    const ownerId = ownerIdOf(claim.owner);
    const holders = holdersOf(await tree.readQueue(claim.key));
    const own = holders.find((one) => one.ownerId === ownerId && one.timed !== 'lingering');
    const found = own?.timed && (await tree.read(claim.key, own.name));
    const hasEnded = own?.timed !== undefined && (!found || tree.wasExpired(found));
    return this.replaceNode(hasEnded ? undefined : own, timed, ttlMs, fence);
  }

  private async replaceNode(
    old: LockNode | undefined,
    timed: Timed | undefined,
    ttlMs: number,
    fence: bigint,
  ): Promise<string | undefined> {
    const { tree, claim } = this;
    this.isUncertain = true;
    const data = { owner: claim.owner, ttlMs, fence: String(fence) };
    const name = old && (await tree.replace(claim.key, old, timed, data));
    this.isUncertain = false;
    this.node = name === undefined ? undefined : { name, fence };
    return name;
  }

  private async join(): Promise<LockNode[]> {
    const { tree, claim } = this;
    if (this.awaitsReset) {
      const draining = await tree.resetCounter(claim.key);
      if (draining.length > 0) return draining;
      this.awaitsReset = false;
    }
    const data = { owner: claim.owner, ttlMs: claim.ttlMs };
    try {
      const { created, waitQueue } = await tree.join(claim.key, stemOf(claim, tree.sessionId), data);
      this.node = created && nodeOf(created);
      return waitQueue;
    } catch (error) {
      if (error instanceof QueueReadError) this.node = nodeOf(error.created);
      else if (error instanceof ZookeeperConnectionLoss && error.wasSent) this.isUncertain = true;
      throw error instanceof QueueReadError ? error.cause : error;
    }
  }

  /** Continues with a timed node from an earlier session, whose response was lost. */
  private async resumeWith({ name }: LockNode): Promise<void> {
    const { tree, claim } = this;
    const found = await tree.read(claim.key, name);
    await this.remove();
    this.node = found && { name, fence: fenceOf(found) };
  }

  private async find(): Promise<void> {
    const { tree, claim } = this;
    const [first, ...others] = await this.all();
    const found = first && (await tree.read(claim.key, first.name));
    await Promise.all(others.map(({ name }) => tree.remove(claim.key, name)));
    this.node = first && found ? { name: first.name, fence: fenceOf(found) } : undefined;
    this.isUncertain = false;
  }

  /** Lists the claim's nodes in this session, including unconfirmed ones. */
  private async all(): Promise<LockNode[]> {
    const { tree, claim } = this;
    const stem = stemOf(claim, tree.sessionId);
    // Goes through the quorum first, because a deposed leader may not know the node.
    await tree.exists(claim.key, stem);
    const waitQueue = await tree.readQueue(claim.key);
    return waitQueue.filter(
      ({ name, timed }) => timed !== 'lingering' && name.replace(/^t/, '').startsWith(stem),
    );
  }
}

function nodeOf({ path, stat }: { path: string; stat: { czxid: bigint } }): { name: string; fence: bigint } {
  return { name: path.slice(path.lastIndexOf('/') + 1), fence: stat.czxid };
}
