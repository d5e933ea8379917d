import type { Handoff, WakeupListener, Heartbeat } from './notification-router.js';
import type { Busy, Claim, Grant, Place } from '../../spi/lock-backend.js';

/** What a place asks of its backend. */
export interface QueueEntryHost {
  /** One step; `place` is what the claim had so far. */
  ask(claim: Claim, place?: QueueEntry): Promise<Grant | Place>;
  listen(claim: Claim, listener: QueueEntry): void;
  /** Ends that; nothing is sent. */
  forget?(claim: Claim): void;
  /**
   * The grant that came with a hint; undefined when the server has to be asked for it.
   *
   * @param heartbeatAtMs when the sign of life was sent that its lease is counted from
   */
  takeOver?(claim: Claim, fence: bigint, heartbeatAtMs: number): Grant | undefined;
}

/** A place in the server's line: the same object for as long as it has to wait. */
export class QueueEntry implements Place, WakeupListener {
  private wake: (() => void) | undefined;
  private handoff: Handoff | undefined;
  private hasRetried = false;

  /** @param lastHeartbeat the request that the server answered with this place, where it may hand a lock over */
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

  /** The server was asked, and it has to wait still. */
  update(busy: Busy, heartbeat?: Heartbeat): void {
    this.busy = busy;
    if (heartbeat) this.recordHeartbeat(heartbeat);
  }

  leave(): void {
    this.wake = undefined;
    this.backend.forget?.(this.claim);
  }

  retry(): Promise<Grant | Place> {
    const grant = this.takeOver();
    if (grant) return Promise.resolve(grant);
    this.hasRetried = true;
    return this.backend.ask(this.claim, this);
  }

  /**
   * What came with the last hint. A message may be late: it counts only by a sign of life of which we know when it was
   * sent. A later one may be that of another place, taken after the lease of this message was over. What was read names none,
   * and counts only while there was no second request: it may be older than that, or its work, which is not durable yet.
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
