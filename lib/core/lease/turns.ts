import type { Grant } from '../../spi/lock-backend.js';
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

/** The window in which a process hands a key off among its callers, with the reserved fencing tokens. */
export class Turns {
  private next = 0n;
  private end = 0n;
  private asked = 0;

  /**
   * @param confirmedAtMs when the request that last confirmed the shared lease was sent
   * @param endsAtMs when the key must be released on the server, so that other processes can acquire it
   */
  constructor(
    public confirmedAtMs: number,
    readonly endsAtMs: number,
    private readonly lengthMs: number,
  ) {}

  /**
   * Returns how many fencing tokens to reserve, or 0 for no more. Starts small: a counter shared by all keys
   * could otherwise outrun the server's clock, which is its only source of tokens after data loss.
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

/** A released lock offered to the next local waiter. */
export class Legacy {
  /** @param taken called once the next holder is chosen, before any notification */
  constructor(
    private readonly before: { readonly grant: Grant },
    readonly turns: Turns,
    readonly taken: () => void,
  ) {}

  /** Whether the existing lease satisfies these options. */
  suits(terms: Terms): boolean {
    return turnsOf(terms) > 0 && terms.ttlMs === this.before.grant.claim.ttlMs;
  }

  /** Returns the same lease with a new fencing token. */
  take(nowMs: number): Grant {
    const { before, turns } = this;
    return { ...before.grant, fence: turns.takeFence(), sentAtMs: turns.confirmedAtMs, cameAtMs: nowMs };
  }
}
