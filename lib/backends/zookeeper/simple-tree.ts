import { create, getChildren, getData, multi, remove, type Created } from './client/requests.js';
import { Code, isRejection, ZookeeperConnectionLoss } from './client/zookeeper-failure.js';
import { LockTree, textOf, type Joined, type LockData } from './lock-tree.js';
import { MUTEX_NODE, queueOf } from './node-name.js';

/**
 * The simple recipe: whoever makes the node `lock` of a key has it, and the others try again when that one has gone, all at
 * once. It only keeps them out of the line, in which the owner stands as ever. So both recipes exclude each other, and a
 * `lock` that was removed too early lets somebody wait there, and not in.
 */
export class SimpleTree extends LockTree {
  override async join(key: string, stem: string, data: LockData): Promise<Joined> {
    try {
      return await super.join(key, stem, data);
    } catch (error) {
      if (!(error instanceof AlreadyHeld)) throw error;
      const waitQueue = queueOf(error.names);
      // its owner was evicted by somebody who knows of the line alone; one that came after this look has an owner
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
      // both came with one transaction, and have its number; but anybody who leaves removes the gate that he finds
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

/** Somebody else has the key. */
class AlreadyHeld extends Error {
  /** @param names the children of the key, a moment later */
  constructor(readonly names: readonly string[]) {
    super('the key is already held');
  }
}
