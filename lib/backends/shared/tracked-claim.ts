/** The lifecycle and local expiry that claims on etcd and ZooKeeper share. */
import type { Clock } from '../../common/time/clock.js';
import type { Busy, Claim, Grant, PendingClaim } from '../../spi/lock-backend.js';
import type { Expiring } from './expiry-scheduler.js';
import { Waker } from './waker.js';

/** A waiter without heartbeats is dropped after slightly more than three polls. */
export const WAITER_TIMEOUT_MS = 1_000;
/** Bounds the rereads of a queue that keeps changing. */
export const MAX_READS = 100;

/** The part of `ClaimRegistry` that its claims use. */
export interface ClaimTracker {
  readonly clock: Clock;
  acquire(claim: Claim): Promise<Grant | PendingClaim>;
  forget(state: TrackedClaim): void;
  scheduleExpiry(atMs: number): void;
  report(error: Error): void;
}

/**
 * States: `waiting` → `holding` → `ended`; a waiter can also end directly. The server keeps the claim's entry as long
 * as the process's shared lease or session, so this process must delete it when its own TTL expires.
 */
export abstract class TrackedClaim<Host extends ClaimTracker = ClaimTracker> implements Expiring {
  abstract readonly held: unknown;
  abstract readonly isBusy: boolean;
  expiresAtMs = Infinity;
  protected state: 'waiting' | 'holding' | 'ended' = 'waiting';
  protected readonly waker = new Waker((error) => this.host.report(error));
  /** A grant that resulted from a watch event and awaits {@link takeOver}. */
  protected offered: Grant | undefined;

  constructor(
    public claim: Claim,
    protected readonly host: Host,
  ) {}

  get hasEnded(): boolean {
    return this.state === 'ended';
  }

  /** Deletes the entry and returns whether there was one. Must be retried on failure. */
  abstract end(): Promise<boolean>;
  protected abstract takeOver(): Grant | undefined;

  protected expireIn(ms: number): void {
    this.expiresAtMs = this.host.clock.now() + ms;
    this.host.scheduleExpiry(this.expiresAtMs);
  }

  protected place(busy: Busy): PendingClaim {
    return {
      busy,
      onHint: (wake) => this.waker.listen(wake),
      retry: () => this.host.acquire(this.claim),
      takeOver: () => this.takeOver(),
    };
  }
}
