import type { LockBackend } from '../../spi/lock-backend.js';
import { failureOf } from '../requests/outcome.js';
import type { CleanupQueue } from './cleanup-queue.js';
import type { HeldLock } from './held-lock.js';

/** Removes, in the background, what the server may still have of a lock that has ended in this process. */
export class HeldLockCleanups {
  /** @param onGone called if a lock was gone within its lease, although no earlier release can have reached the server */
  constructor(
    private readonly backend: Pick<LockBackend, 'release' | 'abandon'>,
    private readonly queue: CleanupQueue,
    private readonly onGone: (hold: HeldLock) => void,
  ) {}

  /** Cleans up a lost lock that the server may still hold, preserving the rest of its `minHold`. */
  afterLoss(hold: HeldLock): void {
    if (hold.lingerMs === 0) this.abandon(hold);
    else this.release(hold, false);
  }

  /**
   * Repeats a release until the server responds. A claim that may still arrive is abandoned only after that, because
   * abandoning would free a key that does not linger yet.
   *
   * @param mayHaveReleased whether an earlier attempt has an unknown outcome
   */
  release(hold: HeldLock, mayHaveReleased: boolean): void {
    let undeniedAttempts = Number(mayHaveReleased);
    this.schedule(hold, async () => {
      undeniedAttempts++;
      try {
        const response = await this.backend.release(hold.grant, hold.lingerMs);
        if (response === 'gone' && undeniedAttempts === 1 && !hold.expired) this.onGone(hold);
      } catch (error) {
        if (failureOf(error).certainty === 'denied') undeniedAttempts--;
        throw error;
      }
      if (hold.uncertain) this.abandon(hold);
    });
  }

  /** Removes any state of the lock's owner that is not lingering, and makes the server deny its late claims. */
  abandon(hold: HeldLock): void {
    const { claim } = hold.grant;
    this.schedule(hold, () => this.backend.abandon(claim));
  }

  private schedule({ name, grant, longestTtlMs }: HeldLock, run: () => Promise<unknown>): void {
    this.queue.schedule(name, grant.claim.key, longestTtlMs, run);
  }
}
