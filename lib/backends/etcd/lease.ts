import type { Clock } from '../../common/time/clock.js';
import type { EtcdClient } from './client/etcd-client.js';
import { EtcdFailure } from './client/etcd-failure.js';

/** An etcd lease, with a lower bound for its expiry. etcd deletes its keys when keepalives stop. */
export class Lease {
  /** The send time of the last successful keepalive. The server's TTL started no earlier. */
  private aliveAtMs: number;
  private pendingKeepAlive: Promise<void> | undefined;
  /** etcd has reported that the lease does not exist. */
  hasEnded = false;
  /** A lock was moved into it with an unknown outcome, so revoking it at shutdown could end a valid lock. */
  mayHoldUntrackedLock = false;
  usedAtMs: number;

  constructor(
    readonly id: string,
    /** Used by all locks with a similar TTL, and kept alive in the background. */
    readonly isShared: boolean,
    readonly ms: number,
    private readonly marginMs: number,
    sentAtMs: number,
    private readonly client: EtcdClient,
    private readonly clock: Clock,
  ) {
    this.aliveAtMs = sentAtMs;
    this.usedAtMs = sentAtMs;
  }

  /** Ensures that the lease lasts another `ttlMs`. Returns undefined if that needs no request. */
  cover(ttlMs: number): Promise<void> | undefined {
    const untilMs = this.clock.now() + ttlMs;
    return this.lastsUntil(untilMs) ? undefined : this.extend(untilMs);
  }

  /** The latest time, up to now, from which the lease is known to last `ttlMs`; undefined if it has ended. */
  coveredFrom(ttlMs: number): number | undefined {
    if (this.hasEnded) return undefined;
    return Math.min(this.clock.now(), this.aliveAtMs + this.ms - this.marginMs - ttlMs);
  }

  async keepAliveIfDue(everyMs: number): Promise<void> {
    if (this.clock.now() - this.aliveAtMs >= everyMs) await this.keepAlive();
  }

  private lastsUntil(atMs: number): boolean {
    return !this.hasEnded && this.aliveAtMs + this.ms - this.marginMs >= atMs;
  }

  private async extend(untilMs: number): Promise<void> {
    // The keepalive in flight may have been sent too early.
    await this.pendingKeepAlive;
    if (!this.lastsUntil(untilMs)) await this.keepAlive();
    if (!this.lastsUntil(untilMs)) throw new EtcdFailure('its lease expired', true, false);
  }

  private keepAlive(): Promise<void> {
    this.pendingKeepAlive ??= this.send().finally(() => {
      this.pendingKeepAlive = undefined;
    });
    return this.pendingKeepAlive;
  }

  private async send(): Promise<void> {
    const sentAtMs = this.clock.now();
    const { TTL } = await this.client.call('Lease/LeaseKeepAlive', { ID: this.id });
    if (TTL === '0') this.hasEnded = true;
    else this.aliveAtMs = sentAtMs;
  }
}
