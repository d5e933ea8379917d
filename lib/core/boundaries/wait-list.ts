import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import type { Clock } from '../../common/time/clock.js';

/** Decides whether a woken waiter keeps waiting (`stay`), stops without the lock (`leave`), or has it (`enter`). */
export type Poll = () => 'stay' | 'leave' | 'enter';

/** Calls of this process that wait for each other, in FIFO order. */
export class WaitList {
  /** Maps the poll of each waiter to the function that ends its wait. */
  private readonly waiters = new Map<Poll, () => void>();

  /**
   * Resolves with true once `poll` ends the wait during a `wake`, and with false on timeout or abort.
   *
   * @param extend called at each timeout; returns for how much longer the waiter keeps its position
   */
  wait(
    poll: Poll,
    clock: Clock,
    waitMs: number,
    signal: AbortSignal | undefined,
    extend?: () => number,
  ): Promise<boolean> {
    const firstMs = waitMs > 0 ? waitMs : (extend?.() ?? 0);
    if (firstMs <= 0 || signal?.aborted) return Promise.resolve(false);
    return new Promise((resolve) => {
      const settle = (isWoken: boolean): void => {
        this.waiters.delete(poll);
        timer?.clear();
        if (signal) forgetAbort(signal, giveUp);
        resolve(isWoken);
      };
      const giveUp = (): void => settle(false);
      const expire = (): void => {
        const moreMs = extend?.() ?? 0;
        if (moreMs > 0) timer = clock.setTimer(expire, moreMs);
        else giveUp();
      };
      let timer = firstMs === Infinity ? undefined : clock.setTimer(expire, firstMs);
      if (signal) onceAborted(signal, giveUp);
      this.waiters.set(poll, () => settle(true));
    });
  }

  /** Polls the waiters in order. Stops at the first one that enters the lock, because it excludes the rest. */
  wake(): void {
    for (const [poll, resume] of this.waiters) {
      const step = poll();
      if (step !== 'stay') resume();
      if (step === 'enter') return;
    }
  }
}
