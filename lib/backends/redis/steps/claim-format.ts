import { takesOver } from '../../hand-over.js';
import type { Claim } from '../../../seam/lock-backend.js';
import { bulk } from './step-keys.js';
import type { StepTerms } from './step.js';

/** How claims are written for the scripts: a kind, whom to tell, and who is told or has a place. */
export class ClaimFormat {
  /** Behind the kind of a holder or a place; nothing without a lockDelay. */
  private readonly delay: string;
  private readonly exclusive: string;
  private latest:
    { readonly claim: Claim; readonly countsOn: boolean; readonly terms: StepTerms } | undefined;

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
      return this.handsOver && takesOver(claim, this.lockDelayMs)
        ? `e|=${claim.ttlMs}=${channel}`
        : this.exclusive;
    return mode === 'shared' ? `s${delay}|${channel}` : `p,${take},${of}${delay}|${channel}`;
  }

  /**
   * What `claim.lua` takes behind the owner. Most claims are like the one before, and are not written anew (ADR 15).
   *
   * @param countsOn whether the next number will do for a fence
   */
  termsOf(claim: Claim, countsOn: boolean): StepTerms {
    const { latest } = this;
    if (latest?.countsOn === countsOn && areAlike(latest.claim, claim)) return latest.terms;
    const values = [
      String(claim.ttlMs),
      this.kindOf(claim),
      (claim.queue ? 'q' : '') + (countsOn ? 'n' : ''),
    ];
    const keptMs = this.keptMsOf(claim.ttlMs);
    if (keptMs !== undefined) values.push(keptMs);
    const terms = { values, text: values.map(bulk).join('') };
    this.latest = { claim, countsOn, terms };
    return terms;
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

/** In all that their terms are made of. */
function areAlike(one: Claim, other: Claim): boolean {
  return (
    one.ttlMs === other.ttlMs &&
    one.queue === other.queue &&
    one.firm === other.firm &&
    one.mode === other.mode &&
    one.take === other.take &&
    one.of === other.of
  );
}
