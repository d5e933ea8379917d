import { ClaimRegistry, SHUTDOWN_TIMEOUT_MS } from '../shared/claim-registry.js';
import type { BackendContext, Busy, Claim, Grant, PendingClaim } from '../../spi/lock-backend.js';
import { REMOVAL_RETRY_MS } from '../shared/expiry-scheduler.js';
import { holdersOf } from '../shared/queue-order.js';
import { settledWithin } from '../../common/time/timeouts.js';
import { unchanged, type Entry } from './entry.js';
import type { ProcessEpochKey } from './process-epoch-key.js';
import type { Lease } from './lease.js';
import type { LeasePool } from './lease-pool.js';
import type { WaitQueues } from './wait-queues.js';
import type { QueueWatches } from './predecessor-watcher.js';
import { NamePool } from './name-pool.js';
import { ClaimState } from './claim-state.js';
import type { ClaimHost } from './claim-host.js';

/** A longer one is left to etcd, which expires it about a second late, so that it costs this process nothing. */
const MAX_TRACKED_LINGER_MS = 60_000;

/** The claim registry for etcd, which adds lease bookkeeping and batched polling for waiters. */
export class EtcdClaimRegistry extends ClaimRegistry<ClaimState> implements ClaimHost {
  readonly pool = new NamePool();

  constructor(
    readonly queues: WaitQueues,
    readonly leases: LeasePool,
    readonly epochKey: ProcessEpochKey,
    readonly watches: QueueWatches,
    context: BackendContext,
    acquire: (claim: Claim) => Promise<Grant | PendingClaim>,
  ) {
    super(context, acquire);
  }

  isUsed(lease: Lease): boolean {
    for (const state of this.values()) if (state.lease === lease) return true;
    return false;
  }

  /** Revokes the lease of a released lock after the delay. If that fails, etcd expires it. */
  linger(leaseId: string, ms: number): void {
    if (ms > MAX_TRACKED_LINGER_MS) return;
    this.removeLater(ms, async () => this.leases.revoke(leaseId));
  }

  protected create(claim: Claim): ClaimState {
    return new ClaimState(claim, this);
  }

  async describeBlocker(waitQueue: readonly Entry[], at: number, count?: number): Promise<Busy | undefined> {
    const holders = holdersOf(waitQueue);
    const [first] = holders;
    if (!first) return undefined;
    const times = holders.map(async (entry) => (entry.timed ? this.leftMs(entry) : entry.ttlMs));
    // Faster polling is needless, because watchers are notified when etcd deletes an expired entry.
    const expiresInMs = Math.max(REMOVAL_RETRY_MS, Math.min(...(await Promise.all(times))));
    return {
      holder: first.owner,
      expiresInMs,
      ahead: (count === undefined ? at : count - 1) - holders.length,
    };
  }

  /** An upper bound for the remaining TTL, which etcd truncates to seconds. */
  async leftMs({ lease, ttlMs }: Entry): Promise<number> {
    const { TTL } = await this.queues.client.call('Lease/LeaseTimeToLive', { ID: lease });
    return Math.min(ttlMs, (Number(TTL) + 1) * 1_000);
  }

  /** Returns true for each waiter that should retry, even if its watch event was lost. */
  async heartbeat(claims: readonly Claim[], timeoutMs: number): Promise<boolean[]> {
    const states = claims.map((claim) => this.find(claim));
    for (const state of states) state?.heartbeat(timeoutMs);
    const waiting = states.flatMap((state) => (!state || state.shouldRetry ? [] : state));
    await this.recheck(waiting);
    return states.map((state) => state?.shouldRetry ?? true);
  }

  /** Compares the watched entries in batches, and rereads a queue only if they changed. */
  private async recheck(states: readonly ClaimState[]): Promise<void> {
    const entries = states.flatMap(({ watchedEntries }) => watchedEntries ?? []);
    const changed = new Set<Entry>();
    await this.queues.batcher.run(entries, async (batch) => {
      for (const entry of await this.changesOf(batch)) changed.add(entry);
    });
    const stale = states.filter(
      ({ watchedEntries }) => watchedEntries?.some((entry) => changed.has(entry)) ?? true,
    );
    await Promise.all(stale.map((state) => state.refresh()));
  }

  private async changesOf(entries: readonly Entry[]): Promise<ReadonlySet<Entry>> {
    const { succeeded, responses } = await this.queues.client.txn({
      compare: entries.map(unchanged),
      // Without a read, the member would answer from its possibly stale local state.
      success: [{ requestRange: { key: this.epochKey.name, countOnly: true } }],
      failure: entries.map(({ name }) => ({ requestRange: { key: name, keysOnly: true } })),
    });
    const isChanged = ({ modified }: Entry, at: number): boolean =>
      responses[at]?.responseRange?.kvs[0]?.modRevision !== modified;
    return new Set(succeeded ? [] : entries.filter(isChanged));
  }

  /** Removes the waiters and revokes the leases that hold no lock. */
  async shutdown(): Promise<void> {
    const states = [...this.values()];
    await this.close(states.filter(({ isOrphan }) => !isOrphan));
    const held = new Set(states.flatMap(({ held: own, lease }) => (own && lease ? [lease] : [])));
    await settledWithin(this.clock, SHUTDOWN_TIMEOUT_MS, this.leases.stop(held));
    this.watches.close();
  }
}
