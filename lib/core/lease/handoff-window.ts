/** The time window and reserved fencing tokens of local handoffs (the `localHandoff` option). */
import type { Grant } from '../../spi/lock-backend.js';
import type { ResolvedLockOptions } from '../input/options.js';

/** An upper bound on the handoff rate. */
const MAX_FENCES_PER_MS = 200;
/** The size of the first reservation. Each later one is `GROWTH` times the total so far. */
const INITIAL_FENCES = 16;
const GROWTH = 3;

/**
 * Returns the handoff window for these options, or 0 if they require the server. For example, `onLost: 'throw'` needs
 * the server's response to the release.
 */
export function handoffWindowMs(options: ResolvedLockOptions): number {
  const { localHandoffMs, mode, onLost, renew, minHoldMs } = options;
  return mode === 'exclusive' && onLost !== 'throw' && renew && minHoldMs === 0 ? localHandoffMs : 0;
}

/** The window in which a process hands a key off among its callers, with the reserved fencing tokens. */
export class HandoffWindow {
  private next = 0n;
  private end = 0n;
  private requested = 0;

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
    const remaining = Math.ceil(this.lengthMs * MAX_FENCES_PER_MS) - this.requested;
    const count = Math.min(remaining, this.requested * GROWTH || INITIAL_FENCES);
    this.requested += count;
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
export class HandoffOffer {
  /** @param taken called once the next holder is chosen, before any notification */
  constructor(
    private readonly previous: { readonly grant: Grant },
    readonly handoffWindow: HandoffWindow,
    readonly atMs: number,
    readonly taken: () => void,
  ) {}

  /** Whether the existing lease satisfies these options. */
  suits(options: ResolvedLockOptions): boolean {
    return handoffWindowMs(options) > 0 && options.ttlMs === this.previous.grant.claim.ttlMs;
  }

  /** Returns the same lease with a new fencing token. */
  take(): Grant {
    const { previous, handoffWindow, atMs } = this;
    // V8 spreads several times slower into a copy that gains a property.
    return Object.assign({}, previous.grant, {
      fence: handoffWindow.takeFence(),
      sentAtMs: handoffWindow.confirmedAtMs,
      cameAtMs: atMs,
    });
  }
}
