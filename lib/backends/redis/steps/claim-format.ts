import { acceptsHandoff } from '../../shared/handoff.js';
import type { Claim } from '../../../spi/lock-backend.js';

/** How claims are written for the scripts: a kind, whom to tell, and who is told or has a place. */
export class ClaimFormat {
  /** Behind the kind of a holder or a place; nothing without a lockDelay. */
  private readonly delay: string;
  private readonly exclusive: string;

  /**
   * @param channel that this process listens to
   * @param handsOver whether a lock may come with a message
   */
  constructor(
    private readonly channel: string,
    private readonly lockDelayMs: number,
    private readonly handsOver: boolean,
  ) {
    this.delay = lockDelayMs > 0 ? `+${lockDelayMs}` : '';
    this.exclusive = `e${this.delay}|${channel}`;
  }

  /** Kind and channel. */
  kindOf(claim: Claim): string {
    const { mode, take, of } = claim;
    const { delay, channel } = this;
    if (mode === 'exclusive')
      return this.handsOver && acceptsHandoff(claim, this.lockDelayMs)
        ? `e|=${claim.ttlMs}=${channel}`
        : this.exclusive;
    return mode === 'shared' ? `s${delay}|${channel}` : `p,${take},${of}${delay}|${channel}`;
  }

  /** Its place in the line. */
  placeOf(claim: Claim): string {
    return `${this.kindOf(claim)}|${claim.owner}`;
  }

  /** For how long the server keeps a lease and the lockDelay behind it; undefined without one. */
  keptMsOf(ttlMs: number): string | undefined {
    return this.lockDelayMs === 0 ? undefined : String(ttlMs + this.lockDelayMs);
  }
}
