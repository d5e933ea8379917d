/** Inspects, lists, sweeps and force-releases the ZooKeeper locks of any process. */
import type { HolderSnapshot, LockSnapshot, HolderId } from '../../spi/lock-backend.js';
import { HolderGroup } from '../shared/holder-group.js';
import { getChildren } from './client/requests.js';
import { Code, isRejection } from './client/zookeeper-failure.js';
import { fenceOf, type LockTree } from './lock-tree.js';
import { keyOfName, type LockNode } from './node-name.js';
import { holdersOf } from '../shared/queue-order.js';

/** Bounds the rereads when holders change during an inspection. */
const MAX_READS = 10;

export class LockAdmin {
  constructor(private readonly tree: LockTree) {}

  async inspect(key: string): Promise<LockSnapshot | null> {
    for (let reads = 1; ; reads++) {
      const waitQueue = await this.tree.readQueue(key);
      const nodes = holdersOf(waitQueue);
      const holders = (await Promise.all(nodes.map((node) => this.holder(key, node)))).flatMap(
        (one) => one ?? [],
      );
      const [first] = waitQueue;
      if (!first) return null;
      if (holders.length < nodes.length && reads < MAX_READS) continue;
      const { mode = first.mode, of } = HolderGroup.of(nodes);
      return { key, mode, of, holders, waiting: waitQueue.length - nodes.length };
    }
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined, void> {
    const names = await this.tree.session.call(getChildren(this.tree.folder)).catch((error: unknown) => {
      if (isRejection(error, Code.noNode)) return [];
      throw error;
    });
    for (const name of names) {
      const key = keyOfName(name);
      if (key?.startsWith(prefix)) yield (await this.inspect(key)) ?? undefined;
    }
  }

  /** Deletes expired nodes left by dead processes, in a random range of keys. */
  async sweep(maxKeys: number): Promise<void> {
    const { session, folder } = this.tree;
    const names = await session.call(getChildren(folder));
    const first = Math.floor(Math.random() * names.length);
    // The range wraps around, or it would hardly ever include the first and the last keys.
    for (const name of [...names.slice(first), ...names.slice(0, first)].slice(0, maxKeys)) {
      const key = keyOfName(name);
      // the server keeps empty key nodes that are persistent or never had a child
      if (key !== undefined && !(await this.inspect(key))) await this.tree.removeKey(key);
    }
  }

  /** Returns the evicted owners. */
  async evict(key: string, only?: HolderId): Promise<string[]> {
    const nodes = holdersOf(await this.tree.readQueue(key));
    const owners = nodes.map(async ({ name }) => {
      // A node's name is never reused, so the check still holds when it is removed.
      if (only && !(await this.isHolder(key, name, only))) return undefined;
      const [found, wasThere] = await Promise.all([this.tree.read(key, name), this.tree.remove(key, name)]);
      return wasThere ? (found?.data.owner ?? '') : undefined;
    });
    return (await Promise.all(owners)).filter((owner) => owner !== undefined);
  }

  private async isHolder(key: string, name: string, { owner, fence }: HolderId): Promise<boolean> {
    const found = await this.tree.read(key, name);
    return found?.data.owner === owner && fenceOf(found) === fence;
  }

  /** Returns undefined if the queue must be read again. Deletes an expired node. */
  private async holder(key: string, { name, take, timed }: LockNode): Promise<HolderSnapshot | undefined> {
    const found = await this.tree.read(key, name);
    if (!found) return undefined;
    const { data } = found;
    const holder = { owner: data.owner, take, fence: fenceOf(found) };
    if (!timed) return { ...holder, expiresInMs: data.ttlMs };
    const leftMs = this.tree.leftMs(found);
    if (leftMs > 0) return { ...holder, expiresInMs: leftMs, ...(timed === 'lingering' && { state: timed }) };
    await this.tree.removeIfExpired(key, name, found);
    return undefined;
  }
}
