import type { Claim } from '../../spi/lock-backend.js';
import { ZookeeperConnectionLoss } from './client/zookeeper-failure.js';
import { fenceOf, QueueReadError, type LockTree } from './lock-tree.js';
import { isExhausted, ownerIdOf, parseNode, stemOf, type LockNode, type Timed } from './node-name.js';
import { holdersOf } from '../shared/queue-order.js';

/** The node of one claim, found again when the answer to its making was lost. */
export class ClaimedNode {
  /** Undefined while there is none that we know of. */
  private node: { readonly name: string; readonly fence: bigint } | undefined;
  /** One may be there that was never heard of. */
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

  /** It goes at its time, and not with the session. */
  get isTimed(): boolean {
    return parseNode(this.name ?? '')?.timed !== undefined;
  }

  /** The line with this node in it, which is made if need be; undefined when somebody removed it. */
  async ensureQueued(): Promise<LockNode[] | undefined> {
    if (this.isUncertain) await this.find();
    const { key, owner } = this.claim;
    const waitQueue = this.node ? await this.tree.waitQueue(key) : await this.join();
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

  /** True when there was one. */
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

  /** Puts one that goes at its time in its place; undefined when it has gone. */
  replace(timed: Timed, ttlMs: number): Promise<string | undefined> {
    return this.replaceNode(parseNode(this.name ?? ''), timed, ttlMs, this.fence);
  }

  /** Puts one of this session in the place of whichever holds the key for this owner; undefined when none does. */
  async takeOver(timed: Timed | undefined, ttlMs: number, fence: bigint): Promise<string | undefined> {
    const { tree, claim } = this;
    const ownerId = ownerIdOf(claim.owner);
    const holders = holdersOf(await tree.waitQueue(claim.key));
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

  /** Goes on with one that outlived the session in which its answer was lost. */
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

  /** Those of this claim and this session, also when the answer to the making of one was lost. */
  private async all(): Promise<LockNode[]> {
    const { tree, claim } = this;
    const stem = stemOf(claim, tree.sessionId);
    // a leader that was deposed may not have heard of it
    await tree.exists(claim.key, stem);
    const waitQueue = await tree.waitQueue(claim.key);
    return waitQueue.filter(
      ({ name, timed }) => timed !== 'lingering' && name.replace(/^t/, '').startsWith(stem),
    );
  }
}

function nodeOf({ path, stat }: { path: string; stat: { czxid: bigint } }): { name: string; fence: bigint } {
  return { name: path.slice(path.lastIndexOf('/') + 1), fence: stat.czxid };
}
