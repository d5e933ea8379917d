/** Inspects, lists and force-releases the etcd locks of any process. */
import type { HolderSnapshot, LockSnapshot, HolderId } from '../../spi/lock-backend.js';
import { HolderGroup } from '../shared/holder-group.js';
import { holdersOf } from '../shared/queue-order.js';
import { queueOf, type Entry } from './entry.js';
import type { WaitQueues } from './wait-queues.js';
import type { EtcdClaimRegistry } from './etcd-claim-registry.js';

/** Entries per request. */
const PAGE = 500;

export class LockAdmin {
  constructor(
    private readonly queues: WaitQueues,
    private readonly registry: EtcdClaimRegistry,
  ) {}

  async inspect(key: string): Promise<LockSnapshot | null> {
    return this.snapshot(key, await this.queues.all(key));
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined, void> {
    const { client, names } = this.queues;
    const range = names.startingWith(prefix);
    for (let from = range.key; ;) {
      const { kvs, more } = await client.call('KV/Range', { ...range, key: from, limit: PAGE });
      const byKey = Map.groupBy(kvs, ({ key }) => names.keyOf(key));
      const keys = [...byKey.keys()];
      // The last queue may continue on the next page.
      const cut = more ? keys.pop() : undefined;
      for (const key of keys) {
        const waitQueue = queueOf(byKey.get(key) ?? []);
        if (key !== undefined) yield (await this.snapshot(key, waitQueue)) ?? undefined;
      }
      if (cut === undefined) return;
      from = names.rangeOf(cut).key;
      if (keys.length > 0) continue;
      // This queue is longer than a page.
      yield (await this.inspect(cut)) ?? undefined;
      from = names.rangeOf(cut).rangeEnd;
    }
  }

  /**
   * Returns the evicted owners. Their leases are left to them: a waiter that had just become the holder
   * queues again with the same lease, and a delayed revocation would end that lock.
   */
  async evict(key: string, only?: HolderId): Promise<string[]> {
    const holders = holdersOf(await this.queues.all(key)).filter(
      ({ owner, created }) => !only || (owner === only.owner && created === only.fence),
    );
    const removed = await Promise.all(holders.map((entry) => this.queues.remove(entry)));
    return holders.filter((_, index) => removed[index]).map(({ owner }) => owner);
  }

  private async snapshot(key: string, waitQueue: readonly Entry[]): Promise<LockSnapshot | null> {
    const [first] = waitQueue;
    if (!first) return null;
    const entries = holdersOf(waitQueue);
    const holders = await Promise.all(entries.map((entry) => this.holder(entry)));
    const { mode = first.mode, of } = HolderGroup.of(entries);
    return { key, mode, of, holders, waiting: waitQueue.length - entries.length };
  }

  private async holder(entry: Entry): Promise<HolderSnapshot> {
    const { owner, take, created, ttlMs, timed } = entry;
    const holder = { owner, take, fence: created };
    if (!timed) return { ...holder, expiresInMs: ttlMs };
    const expiresInMs = await this.registry.leftMs(entry);
    return { ...holder, expiresInMs, ...(timed === 'lingering' && { state: timed }) };
  }
}
