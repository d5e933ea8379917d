/**
 * Grants, shares, keeps alive and revokes the etcd leases of a process. An empty lease stays until its TTL if the
 * response to its grant was lost, or after a forced release.
 */
import type { Clock, Timer } from '../../common/time/clock.js';
import type { EtcdClient } from './client/etcd-client.js';
import { isRejection, ServerError } from './client/etcd-failure.js';
import { Lease } from './lease.js';

/** Longer locks get a dedicated lease, so that keepalives do not extend them past their TTL. */
const MAX_SHARED_TTL_MS = 60_000;
/** Added to each lease, so that not every acquisition needs a keepalive. */
const SLACK_MS = 300;
/** An unused lease is revoked after this long. */
const IDLE_MS = 60_000;
const MAINTENANCE_INTERVAL_MS = 250;
const MAX_RETRIED_REVOCATIONS = 8;

/**
 * Locks with similar TTLs share a lease; most applications need only one.
 *
 * A deposed leader may keep responding while the new one counts TTLs from its election. So each lease exceeds its
 * locks' TTL by the election timeout.
 */
export class LeasePool {
  /** Each with its requested duration, which etcd may have raised. */
  private readonly shared = new Map<Lease, number>();
  private readonly opening = new Map<number, Promise<Lease>>();
  private readonly revocations = new Set<Promise<unknown>>();
  /** IDs of leases whose revocation failed. */
  private readonly unrevoked = new Set<string>();
  private marginMs = 0;
  private timer: Timer | undefined;
  private isClosed = false;

  constructor(
    private readonly client: EtcdClient,
    private readonly clock: Clock,
    private readonly isUsed: (lease: Lease) => boolean,
    /** Called when a shared lease has expired with its keys. */
    private readonly onLoss: () => void,
  ) {}

  /** Derives the election timeout, which is two thirds of etcd's minimum lease TTL. */
  async start(): Promise<void> {
    const { ID, TTL } = await this.client.call('Lease/LeaseGrant', { TTL: 1 });
    this.marginMs = Math.ceil((Number(TTL) * 2_000) / 3);
    this.revoke(ID);
    this.scheduleMaintenance();
  }

  /** The leases that this process keeps alive. */
  get keptAlive(): Lease[] {
    return [...this.shared.keys()];
  }

  /** Returns a lease that is safe for a lock with this TTL. */
  for(ttlMs: number): Promise<Lease> | Lease {
    if (ttlMs > MAX_SHARED_TTL_MS) return this.dedicated(ttlMs);
    const neededMs = this.neededMs(ttlMs);
    // In a longer lease, the lock would outlive a crashed process by the difference.
    for (const [lease, askedMs] of this.shared) {
      if (lease.hasEnded || askedMs !== neededMs) continue;
      lease.usedAtMs = this.clock.now();
      return lease;
    }
    let lease = this.opening.get(neededMs);
    if (!lease) {
      lease = this.grant(neededMs, true).finally(() => this.opening.delete(neededMs));
      this.opening.set(neededMs, lease);
      lease.then(
        (one) => this.shared.set(one, neededMs),
        () => undefined,
      );
    }
    return lease;
  }

  /** Grants an unshared lease without background keepalives. */
  dedicated(ttlMs: number): Promise<Lease> {
    return this.grant(this.neededMs(ttlMs));
  }

  /** Grants a dedicated lease for an entry that no holder relies on. */
  withoutMargin(ms: number): Promise<Lease> {
    return this.grant(Math.ceil(ms / 1_000) * 1_000);
  }

  /** Revokes a lease and its keys in the background, with retries. */
  revoke(id: string): void {
    this.unrevoked.delete(id);
    const revocation = this.client
      .call('Lease/LeaseRevoke', { ID: id })
      .catch((error: unknown) => {
        if (!isRejection(error, ServerError.noLease) && !isRejection(error, ServerError.noRight))
          this.unrevoked.add(id);
      })
      .finally(() => this.revocations.delete(revocation));
    this.revocations.add(revocation);
  }

  /** Revokes a lease that its claim no longer needs, unless it is shared. */
  discard(lease: Lease | undefined): void {
    if (lease && !lease.isShared) this.revoke(lease.id);
  }

  /** @param held leases that are left to expire, because handles of their locks may be in use */
  async stop(held: ReadonlySet<Lease>): Promise<void> {
    this.stopKeepAlive();
    for (const lease of this.shared.keys())
      if (!held.has(lease) && !lease.mayHoldUntrackedLock) this.revoke(lease.id);
    for (const id of this.unrevoked) this.revoke(id);
    await Promise.all(this.revocations);
    this.shared.clear();
  }

  stopKeepAlive(): void {
    this.isClosed = true;
    this.timer?.clear();
  }

  /** etcd counts whole seconds. */
  private neededMs(ttlMs: number): number {
    return Math.ceil((ttlMs + this.marginMs + SLACK_MS) / 1_000) * 1_000;
  }

  private async grant(ms: number, isShared = false): Promise<Lease> {
    const { client, clock } = this;
    const sentAtMs = clock.now();
    const { ID, TTL } = await client.call('Lease/LeaseGrant', { TTL: ms / 1_000 });
    return new Lease(ID, isShared, Number(TTL) * 1_000, this.marginMs, sentAtMs, client, clock);
  }

  /** Background keepalives also cover waiters, which never renew. */
  private scheduleMaintenance(): void {
    this.timer = this.clock.setTimer(
      () => {
        for (const lease of this.shared.keys()) this.maintain(lease);
        for (const id of this.unrevoked) {
          if (this.revocations.size >= MAX_RETRIED_REVOCATIONS) break;
          this.revoke(id);
        }
        if (!this.isClosed) this.scheduleMaintenance();
      },
      MAINTENANCE_INTERVAL_MS,
      true,
    );
  }

  private maintain(lease: Lease): void {
    const nowMs = this.clock.now();
    const isIdle = nowMs - lease.usedAtMs > IDLE_MS;
    if (isIdle && this.isUsed(lease)) lease.usedAtMs = nowMs;
    if (lease.hasEnded) {
      this.shared.delete(lease);
      this.onLoss();
    } else if (isIdle && lease.usedAtMs !== nowMs) {
      this.shared.delete(lease);
      this.revoke(lease.id);
    } else lease.keepAliveIfDue(lease.ms / 4).catch(() => undefined);
  }
}
