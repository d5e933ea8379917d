/** Resource-side fencing: rejects writes that carry a stale token. */
import { LockConfigurationError, LockError, show, quote } from '../../common/errors/errors.js';

/** A write carried a fencing token older than one already seen: its holder has lost the lock. */
export class StaleFenceError extends LockError {
  static override readonly kind = 'StaleFenceError';
  static override readonly defaultCode: string = 'STALE_FENCE';
  /** The write's fencing token. */
  readonly fence: bigint;
  /** The highest token seen for the key. */
  readonly newestFence: bigint;

  constructor(key: string, fence: bigint, newestFence: bigint) {
    super(
      `The write under ${quote(key)} has fencing token ${fence}, but token ${newestFence} was already seen: its holder has lost the lock. Discard the write.`,
      { key },
    );
    this.fence = fence;
    this.newestFence = newestFence;
  }
}

/**
 * Rejects writes from stale lock holders. Place it in front of the resource, where writes are executed. It
 * stores one fencing token per key. In a database, use a column instead: `UPDATE … SET fence = :fence WHERE
 * id = :id AND fence <= :fence`.
 *
 * Source: M. Kleppmann, "How to do distributed locking", 2016.
 */
export class FenceGuard {
  private readonly newest = new Map<string, bigint>();

  /**
   * Records the token and returns true, unless a higher one was seen for this key. An equal token belongs to
   * the same holder.
   *
   * @throws LockConfigurationError if `fence` is not a bigint
   */
  accepts(key: string, fence: bigint): boolean {
    if (typeof fence !== 'bigint') {
      throw new LockConfigurationError(
        `The fence of a write under ${quote(key)} is ${show(fence)}; expected lease.fence, a bigint. Convert a string with BigInt().`,
      );
    }
    const newest = this.newest.get(key);
    if (newest !== undefined && fence < newest) return false;
    this.newest.set(key, fence);
    return true;
  }

  /**
   * Like {@link accepts}, but throws for a stale token.
   *
   * @throws StaleFenceError if a higher fencing token was seen for this key
   * @throws LockConfigurationError if `fence` is not a bigint
   */
  check(key: string, fence: bigint): void {
    if (!this.accepts(key, fence)) throw new StaleFenceError(key, fence, this.newest.get(key) ?? fence);
  }
}
