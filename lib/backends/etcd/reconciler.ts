import type { Timer } from '../../common/time/clock.js';
import type { BackendContext, Claim } from '../../spi/lock-backend.js';
import { reconnectDelayMs } from '../shared/connection/reconnect-delay.js';
import { entryOf, type Entry } from './entry.js';
import type { Lease } from './lease.js';
import type { EtcdClaimRegistry } from './etcd-claim-registry.js';

const SCAN_INTERVAL_MS = 60_000;

/**
 * Compares the entries in this process's shared leases with the claims that it tracks.
 *
 * A restore from backup or a delayed write can leave an entry that no claim accounts for, and it would live as
 * long as the process. A restore cannot be detected reliably, because other writers or `--bump-revision` raise
 * the revision again. So a scan follows every interruption, and also runs periodically.
 */
export class Reconciler {
  /** Names of the entries that remain to be checked, with their lease. */
  private readonly unchecked = new Map<string, Lease>();
  private needsScan = false;
  private needsRevalidation = false;
  private state: 'idle' | 'active' | 'closed' = 'idle';
  private timer: Timer | undefined;

  constructor(
    private readonly registry: EtcdClaimRegistry,
    private readonly context: BackendContext,
  ) {
    this.scheduleScan();
  }

  /** Has all held locks revalidated as soon as the cluster responds, then scans. */
  recover(): void {
    this.needsRevalidation = true;
    this.requestScan();
  }

  requestScan(): void {
    this.needsScan = true;
    if (this.state === 'idle') this.schedule(1);
  }

  close(): void {
    this.state = 'closed';
    this.timer?.clear();
  }

  private scheduleScan(): void {
    this.state = 'idle';
    this.timer = this.context.clock.setTimer(() => this.requestScan(), SCAN_INTERVAL_MS, true);
  }

  private schedule(attempt: number): void {
    this.state = 'active';
    this.timer?.clear();
    this.timer = this.context.clock.setTimer(() => void this.run(attempt), reconnectDelayMs(attempt), true);
  }

  private async run(attempt: number): Promise<void> {
    try {
      if (this.needsRevalidation) await this.revalidate();
      if (this.needsScan) await this.scan();
      await this.registry.queues.batcher.run([...this.unchecked], (batch) => this.check(batch));
    } catch {
      // Retried below. Lock requests and health checks report the outage.
      this.needsScan = true;
    }
    if (this.state === 'closed') return;
    if (this.needsScan || this.unchecked.size > 0) this.schedule(attempt + 1);
    else this.scheduleScan();
  }

  private async revalidate(): Promise<void> {
    const { queues, epochKey } = this.registry;
    await queues.client.call('KV/Range', { key: epochKey.name, countOnly: true });
    this.needsRevalidation = false;
    this.context.revalidate();
  }

  private async scan(): Promise<void> {
    const { queues, leases } = this.registry;
    this.needsScan = false;
    for (const lease of leases.keptAlive) {
      const { keys } = await queues.client.call('Lease/LeaseTimeToLive', { ID: lease.id, keys: true });
      for (const name of keys) if (queues.names.keyOf(name) !== undefined) this.unchecked.set(name, lease);
    }
  }

  private async check(batch: readonly (readonly [string, Lease])[]): Promise<void> {
    const { responses } = await this.registry.queues.client.txn({
      success: batch.map(([key]) => ({ requestRange: { key } })),
    });
    for (const [at, [name, lease]] of batch.entries()) {
      const found = responses[at]?.responseRange?.kvs[0];
      if (found?.lease !== lease.id || this.track(entryOf(found), lease)) this.unchecked.delete(name);
    }
  }

  /** Ensures that a claim accounts for the entry. False if that depends on a request still in flight. */
  private track(entry: Entry, lease: Lease): boolean {
    const { registry } = this;
    const { name, owner, mode, take, of, ttlMs } = entry;
    const claim: Claim = {
      key: registry.queues.names.keyOf(name)!,
      owner,
      mode,
      take,
      of,
      ttlMs,
      queue: false,
    };
    const claimState = registry.find(claim) ?? registry.findEnding(claim);
    if (claimState)
      return claimState.writer.entry?.created === entry.created && claimState.writer.entry.lease === lease.id;
    // Not removed at once: after an adoption with an unknown outcome, a holder may still rely on it.
    registry.getOrCreate(claim).expireOrphan(entry, lease);
    return true;
  }
}
