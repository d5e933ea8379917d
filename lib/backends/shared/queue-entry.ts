/** The `PendingClaim` of backends that wake waiters by notification. */
import type { Handoff, WakeupListener, Heartbeat } from './notification-router.js';
import type { Busy, Claim, Grant, PendingClaim } from '../../spi/lock-backend.js';

export interface QueueEntryHost {
  /** Sends one acquire request; `place` is the claim's existing entry. */
  ask(claim: Claim, place?: QueueEntry): Promise<Grant | PendingClaim>;
  listen(claim: Claim, listener: QueueEntry): void;
  /** Stops listening, without a request. */
  forget?(claim: Claim): void;
  /**
   * Returns the grant of a handoff, or undefined if it must be requested.
   *
   * @param heartbeatAtMs the send time of the heartbeat from which the lease counts
   */
  takeOver?(claim: Claim, fence: bigint, heartbeatAtMs: number): Grant | undefined;
}

export function queueEntryOf(place: PendingClaim | undefined): QueueEntry | undefined {
  return place instanceof QueueEntry ? place : undefined;
}

/** Represents a server-side queue entry across all retries of its claim. */
export class QueueEntry implements PendingClaim, WakeupListener {
  private wake: (() => void) | undefined;
  private handoff: Handoff | undefined;
  private hasRetried = false;

  /** @param lastHeartbeat the request that created the entry, if the server supports handoff */
  constructor(
    private readonly backend: QueueEntryHost,
    private readonly claim: Claim,
    public busy: Busy,
    private lastHeartbeat?: Heartbeat,
  ) {}

  onHint(wake: () => void): void {
    this.wake = wake;
    this.backend.listen(this.claim, this);
  }

  notify(handoff?: Handoff): void {
    if (handoff) this.handoff = handoff;
    this.wake?.();
  }

  recordHeartbeat(heartbeat: Heartbeat): void {
    if (!this.lastHeartbeat || heartbeat.sentAtMs >= this.lastHeartbeat.sentAtMs)
      this.lastHeartbeat = heartbeat;
  }

  /** Records a retry that found the lock still busy. */
  update(busy: Busy, heartbeat?: Heartbeat): void {
    this.busy = busy;
    if (heartbeat) this.recordHeartbeat(heartbeat);
  }

  leave(): void {
    this.wake = undefined;
    this.backend.forget?.(this.claim);
  }

  retry(): Promise<Grant | PendingClaim> {
    const grant = this.takeOver();
    if (grant) return Promise.resolve(grant);
    this.recordRetry();
    return this.backend.ask(this.claim, this);
  }

  /** Call before sending the claim again. */
  recordRetry(): void {
    this.hasRetried = true;
  }

  /**
   * Accepts the latest handoff only if it matches the last heartbeat, whose send time is known. Notifications can be
   * late, and a newer heartbeat may belong to an entry created after that lease expired.
   *
   * A handoff found by a read names no heartbeat, and is valid only before the first retry: it could predate the retry,
   * or be its result and not yet durable.
   */
  takeOver(): Grant | undefined {
    const { claim, handoff, lastHeartbeat } = this;
    this.handoff = undefined;
    if (!handoff || !lastHeartbeat) return undefined;
    const { fence, aliveUntil } = handoff;
    const isValid = aliveUntil === undefined ? !this.hasRetried : aliveUntil === lastHeartbeat.aliveUntil;
    return isValid ? this.backend.takeOver?.(claim, fence, lastHeartbeat.sentAtMs) : undefined;
  }
}
