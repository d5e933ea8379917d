import { create, getChildren, getData, multi, remove, type Created } from './client/requests.js';
import { Code, isRejection, ZookeeperConnectionLoss } from './client/zookeeper-failure.js';
import { LockTree, textOf, type Joined, type LockData } from './lock-tree.js';
import { MUTEX_NODE, queueOf } from './node-name.js';

/**
 * The simple lock recipe: claims compete to create a key's `lock` node, and all losers retry on each release.
 *
 * That node only guards entry to the ordinary queue. So the two recipes exclude each other, and deleting `lock` too
 * early admits a waiter, never a second holder.
 */
export class SimpleTree extends LockTree {
  override async join(key: string, stem: string, data: LockData): Promise<Joined> {
    try {
      return await super.join(key, stem, data);
    } catch (error) {
      if (!(error instanceof AlreadyHeld)) throw error;
      const waitQueue = queueOf(error.names);
      // A client of the sequential recipe evicted the holder. A `lock` created after this read has an owner and must
      // stay.
      if (waitQueue.length === 0 && error.names.includes(MUTEX_NODE)) await this.deleteMutexNode(key);
      return { created: undefined, waitQueue };
    }
  }

  override pathBytes(key: string): number {
    return 2 * super.pathBytes(key);
  }

  override async remove(key: string, name: string, version?: number): Promise<boolean> {
    if (version === undefined) {
      this.deleteMutexNode(key).catch(() => undefined);
      return super.remove(key, name);
    }
    const isRemoved = await super.remove(key, name, version);
    if (isRemoved) await this.deleteMutexNode(key);
    return isRemoved;
  }

  protected override async createNode(key: string, stem: string, data: LockData): Promise<Created> {
    const { session, access } = this;
    const mutexPath = this.pathOf(key, MUTEX_NODE);
    const [rejected, names, made] = await Promise.all([
      session.call(
        multi([
          create(mutexPath, 'ephemeral', access),
          create(this.pathOf(key, stem), 'ephemeral-sequential', access, textOf(data)),
        ]),
      ),
      session.call(getChildren(this.pathOf(key))),
      session.call(getData(mutexPath)).catch(() => undefined),
    ]);
    if (rejected?.refusal.code === Code.nodeExists) throw new AlreadyHeld(names);
    if (rejected) throw rejected.refusal;
    const name = names.find((one) => one.startsWith(stem));
    if (name !== undefined) {
      // Both nodes share one transaction ID, but any releasing client may have deleted `lock` since.
      const own = made?.stat.ephemeralOwner === session.id ? made : (await this.read(key, name))?.node;
      if (own) return { path: this.pathOf(key, name), stat: own.stat };
    }
    throw new ZookeeperConnectionLoss('its node was deleted concurrently', true);
  }

  private async deleteMutexNode(key: string): Promise<void> {
    await this.session.call(remove(this.pathOf(key, MUTEX_NODE))).catch((error: unknown) => {
      if (!isRejection(error, Code.noNode)) throw error;
    });
  }
}

class AlreadyHeld extends Error {
  /** @param names the children of the key, a moment later */
  constructor(readonly names: readonly string[]) {
    super('the key is already held');
  }
}
