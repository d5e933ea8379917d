import type { Clock } from '../../common/clock.js';
import type { EtcdClient } from './client/etcd-client.js';
import { EtcdFailure } from './client/etcd-failure.js';

/** A lease of etcd: what is put there with it goes when the servers have not heard of it for so long. */
export class Lease {
  /** When the request was sent that was answered last: the servers count from then, or from later. */
  private aliveAtMs: number;
  private pendingKeepAlive: Promise<void> | undefined;
  /** The servers say that there is no such lease. */
  hasEnded = false;
  /** A lock was moved into it with an unknown outcome, so revoking it at shutdown could end a valid lock. */
  mayHoldUntrackedLock = false;
  /** When it was needed last. */
  usedAtMs: number;

  constructor(
    readonly id: string,
    /** By all locks of that length, for as long as the process lives. */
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

  /** Makes sure that it lasts for so long from now; undefined when it does, and nothing has to be asked. */
  cover(ttlMs: number): Promise<void> | undefined {
    const untilMs = this.clock.now() + ttlMs;
    return this.lastsUntil(untilMs) ? undefined : this.extend(untilMs);
  }

  /** The latest moment so far from which on it is known to last for so long; undefined when it is over. */
  coveredFrom(ttlMs: number): number | undefined {
    if (this.hasEnded) return undefined;
    return Math.min(this.clock.now(), this.aliveAtMs + this.ms - this.marginMs - ttlMs);
  }

  /** A sign of life, where the last one is so old. */
  async keepAliveIfDue(everyMs: number): Promise<void> {
    if (this.clock.now() - this.aliveAtMs >= everyMs) await this.keepAlive();
  }

  private lastsUntil(atMs: number): boolean {
    return !this.hasEnded && this.aliveAtMs + this.ms - this.marginMs >= atMs;
  }

  private async extend(untilMs: number): Promise<void> {
    // one that is under way may have been sent too early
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
