import type { Clock } from '../../common/time/clock.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import type { CallRunner } from '../backend-calls/outcome.js';
import type { HeldLock } from './held-lock.js';
import { HandoffOffer, type HandoffWindow } from './handoff-window.js';

/**
 * Hands a lock from one local caller to the next without the server, within the `localHandoff` window. A lock that needs
 * revalidation or cleanup is released on the server instead.
 */
export class LocalHandoff {
  /** Counts revalidation requests, which cannot otherwise reach a lock in mid-handoff. */
  private revalidations = 0;

  constructor(
    private readonly backend: Pick<LockBackend, 'reserve'>,
    private readonly clock: Clock,
    private readonly calls: CallRunner,
  ) {}

  invalidate(): void {
    this.revalidations++;
  }

  /**
   * @param onHandedOff called if the next waiter now holds the lock
   * @param otherwise called if it must be released on the server
   */
  handOff(hold: HeldLock, nowMs: number, onHandedOff: () => void, otherwise: () => void): void {
    const { handoffWindow } = hold;
    if (!handoffWindow || !this.canHandOff(hold, handoffWindow, nowMs)) return otherwise();
    if (handoffWindow.hasFence) {
      if (!hold.passOn(new HandoffOffer(hold, handoffWindow, nowMs, onHandedOff))) otherwise();
      return;
    }
    const count = handoffWindow.want();
    if (count === 0) return otherwise();
    void this.reserve(hold, handoffWindow, count).then((isReserved) => {
      if (isReserved) this.handOff(hold, this.clock.now(), onHandedOff, otherwise);
      else otherwise();
    });
  }

  private canHandOff(hold: HeldLock, { endsAtMs }: HandoffWindow, nowMs: number): boolean {
    return hold.isAwaited && hold.allowsLocalHandoff && nowMs < endsAtMs && nowMs < hold.renewAtMs;
  }

  /** Returns whether the server confirmed ownership and reserved the fencing tokens. */
  private async reserve(hold: HeldLock, handoffWindow: HandoffWindow, count: number): Promise<boolean> {
    const { revalidations } = this;
    // A response after the window is useless, and other callers are waiting.
    const limitMs = Math.min(handoffWindow.endsAtMs - this.clock.now(), this.calls.limitMs);
    const outcome = await this.calls.outcome(async () => this.backend.reserve?.(hold.grant, count), limitMs);
    if (!outcome.ok || typeof outcome.value !== 'bigint' || revalidations !== this.revalidations)
      return false;
    handoffWindow.keep(outcome.value, count);
    return true;
  }
}
