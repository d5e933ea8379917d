import type { Clock, Timer } from '../../common/clock.js';
import type { EtcdClient } from './client/etcd-client.js';
import { isRejection, ServerError } from './client/etcd-failure.js';
import { Lease } from './lease.js';

/** A lock that is to last longer has a lease of its own: what a dead process claimed for hours is not to last for longer. */
const MAX_SHARED_TTL_MS = 60_000;
/** So much longer than the locks in it, so that not each of them has to prolong it. */
const SLACK_MS = 300;
/** A lease that nobody needs any more is ended after that. */
const IDLE_MS = 60_000;
const MAINTENANCE_INTERVAL_MS = 250;
const MAX_RETRIED_REVOCATIONS = 8;

/**
 * The leases of one process. Locks of about the same ttl share one, and most applications have no other.
 *
 * A leader that was deposed may go on answering until it notices, while the new one counts from its election. So a lease is
 * longer than its locks by the time that an election takes.
 */
export class LeasePool {
  /** Each with the length that was asked for: the servers may have made it longer. */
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
    /** Whether a lock is in it. */
    private readonly isUsed: (lease: Lease) => boolean,
    /** One is over, and with it what it held. */
    private readonly onLoss: () => void,
  ) {}

  /** Learns from the shortest lease that the servers allow how long they wait for a leader: two thirds of it. */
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

  /** One in which a lock of that length is safe. */
  for(ttlMs: number): Promise<Lease> | Lease {
    if (ttlMs > MAX_SHARED_TTL_MS) return this.dedicated(ttlMs);
    const neededMs = this.neededMs(ttlMs);
    // in a longer one it would outlive its process by the difference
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

  /** One that nobody else uses, and that is not kept alive unasked. */
  dedicated(ttlMs: number): Promise<Lease> {
    return this.grant(this.neededMs(ttlMs));
  }

  /** The same for what nobody relies on, which need not last a moment longer. */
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

  /**
   * @param held those that somebody may have a handle of: they last until the servers end them
   */
  async stop(held: ReadonlySet<Lease>): Promise<void> {
    this.stopKeepAlive();
    for (const lease of this.shared.keys())
      if (!held.has(lease) && !lease.mayHoldUntrackedLock) this.revoke(lease.id);
    for (const id of this.unrevoked) this.revoke(id);
    await Promise.all(this.revocations);
    this.shared.clear();
  }

  /** Shows no life any more. */
  stopKeepAlive(): void {
    this.isClosed = true;
    this.timer?.clear();
  }

  /** The servers count whole seconds. */
  private neededMs(ttlMs: number): number {
    return Math.ceil((ttlMs + this.marginMs + SLACK_MS) / 1_000) * 1_000;
  }

  private async grant(ms: number, isShared = false): Promise<Lease> {
    const { client, clock } = this;
    const sentAtMs = clock.now();
    const { ID, TTL } = await client.call('Lease/LeaseGrant', { TTL: ms / 1_000 });
    return new Lease(ID, isShared, Number(TTL) * 1_000, this.marginMs, sentAtMs, client, clock);
  }

  /** Shows life in time, also for those who only wait. */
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
