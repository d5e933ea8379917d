import type { Busy } from '../../spi/lock-backend.js';
import type { LockTree } from './lock-tree.js';
import type { LockNode } from './node-name.js';
import { holdersOf } from '../shared/queue-order.js';

/** Looks up the holder that blocks a waiter, and caches it while it stays the same. */
export class HolderLookup {
  private latest: { readonly name: string; readonly busy: Busy } | undefined;

  constructor(
    private readonly tree: LockTree,
    private readonly key: string,
  ) {}

  /** Returns the holder and an upper bound for its TTL, or undefined if the queue must be read again. */
  async busy(waitQueue: readonly LockNode[], at: number): Promise<Busy | undefined> {
    const { tree, key } = this;
    const holders = holdersOf(waitQueue);
    const ahead = at - holders.length;
    const [first] = holders;
    if (!first) return undefined;
    const timed = holders.filter((node) => node.timed);
    if (timed.length === 0 && this.latest?.name === first.name) return { ...this.latest.busy, ahead };
    const found = await tree.read(key, first.name);
    if (!found) return undefined;
    let expiresInMs = first.timed ? Infinity : found.data.ttlMs;
    for (const { name } of timed) {
      const one = name === first.name ? found : await tree.read(key, name);
      if (!one) return undefined;
      const leftMs = tree.leftMs(one);
      if (leftMs <= 0) {
        // The process that should delete it may have died.
        await tree.removeIfExpired(key, name, one);
        return undefined;
      }
      expiresInMs = Math.min(expiresInMs, leftMs);
    }
    const busy = { holder: found.data.owner, expiresInMs };
    this.latest = { name: first.name, busy };
    return { ...busy, ahead };
  }
}
