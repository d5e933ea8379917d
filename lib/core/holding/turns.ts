import type { Grant } from '../../seam/lock-backend.js';
import type { Terms } from '../options.js';

/** No more turns than that fit into a millisecond. */
const FENCES_A_MS = 200;
/** So many fences are asked for at first, and then so many times what was asked for before. */
const FIRST_FENCES = 16;
const GROWTH = 3;

/**
 * For how long such a caller passes the key on, or may have it from one of his own; 0 when he asks the server. Whoever wants
 * to hear of a loss from his release needs an answer of the server to it.
 */
export function turnsOf(terms: Terms): number {
  const { turnsMs, mode, onLost, renew, minHoldMs, lasting, identity, renewEveryMs } = terms;
  const isPlain = !lasting && identity === undefined && renewEveryMs === undefined;
  return mode === 'exclusive' && onLost === 'report' && renew && minHoldMs === 0 && isPlain ? turnsMs : 0;
}

/** The time in which one process passes a key on among its callers, and the fences that it has for them. */
export class Turns {
  private next = 0n;
  private end = 0n;
  private asked = 0;

  /**
   * @param confirmedAtMs when the request was sent by which the server last confirmed the lease that they all have
   * @param endsAtMs when the key has to go back to the server, so that others get their turn
   */
  constructor(
    public confirmedAtMs: number,
    readonly endsAtMs: number,
    private readonly lengthMs: number,
  ) {}

  /**
   * How many fences to ask for; 0 when there are to be no more. Few, until they are known to be used: a server that counts
   * the fences of all keys together would run ahead of its clock, and after a loss of its data that clock is all it has.
   */
  want(): number {
    const most = Math.ceil(this.lengthMs * FENCES_A_MS) - this.asked;
    const count = Math.min(most, this.asked * GROWTH || FIRST_FENCES);
    this.asked += count;
    return count;
  }

  get hasFence(): boolean {
    return this.next < this.end;
  }

  keep(first: bigint, count: number): void {
    this.next = first;
    this.end = first + BigInt(count);
  }

  takeFence(): bigint {
    return this.next++;
  }
}

/** What a caller gives back, for the next one of the same process. */
export class Legacy {
  /** @param taken to be called when the next holder is certain, before anybody is told of him */
  constructor(
    private readonly before: { readonly grant: Grant },
    readonly turns: Turns,
    readonly taken: () => void,
  ) {}

  /** Whether the lease that there is does for one who wants that. */
  suits(terms: Terms): boolean {
    return turnsOf(terms) > 0 && terms.ttlMs === this.before.grant.claim.ttlMs;
  }

  /** The same lease, under a fence of its own. */
  take(nowMs: number): Grant {
    const { before, turns } = this;
    return { ...before.grant, fence: turns.takeFence(), sentAtMs: turns.confirmedAtMs, cameAtMs: nowMs };
  }
}
