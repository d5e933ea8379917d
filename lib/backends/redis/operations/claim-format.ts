import { acceptsHandoff } from '../../shared/handoff.js';
import type { Claim } from '../../../spi/lock-backend.js';

/** Encodes claims as script arguments; scripts/state.lua describes the format. */
export class ClaimFormat {
  /** The lockDelay suffix of the kind, or ''. */
  private readonly delay: string;
  private readonly exclusive: string;

  /** @param directHandoff true if a notification may carry the grant */
  constructor(
    private readonly channel: string,
    private readonly lockDelayMs: number,
    private readonly directHandoff: boolean,
  ) {
    this.delay = lockDelayMs > 0 ? `+${lockDelayMs}` : '';
    this.exclusive = `e${this.delay}|${channel}`;
  }

  /**
   * Encodes the mode, and the channel on which a waiter is woken. A lockDelay follows the mode, as in `e+5000|channel`.
   *
   * - `e|channel`: exclusive.
   * - `e|=30000=channel`: exclusive, and a release may grant it directly, with that TTL.
   * - `s|channel`: shared.
   * - `p,2,5|channel`: two of five permits.
   */
  kindOf(claim: Claim): string {
    const { mode, take, of } = claim;
    const { delay, channel } = this;
    if (mode === 'exclusive')
      return this.directHandoff && acceptsHandoff(claim, this.lockDelayMs)
        ? `e|=${claim.ttlMs}=${channel}`
        : this.exclusive;
    return mode === 'shared' ? `s${delay}|${channel}` : `p,${take},${of}${delay}|${channel}`;
  }

  queueEntryOf(claim: Claim): string {
    return `${this.kindOf(claim)}|${claim.owner}`;
  }

  /** TTL plus lockDelay; undefined without a lockDelay. */
  keyTtlOf(ttlMs: number): string | undefined {
    return this.lockDelayMs === 0 ? undefined : String(ttlMs + this.lockDelayMs);
  }
}
