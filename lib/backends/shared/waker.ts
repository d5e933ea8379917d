import { queueMicrotask } from '../../common/async/native-scheduling.js';

/**
 * Delivers coalesced wake-ups to one waiter. A claim keeps its waker across retries, even if its queue entry is
 * dropped.
 */
export class Waker {
  private wake: (() => void) | undefined;
  private isNotified = false;
  private closed = false;

  constructor(private readonly report: (error: Error) => void) {}

  /** Also delivers a wake-up that arrived earlier. */
  listen(wake: () => void): void {
    this.wake = wake;
    if (this.isNotified) this.deliverSoon();
  }

  /** Wakes at most once per attempt, because more would only cause extra requests. */
  notify(): void {
    if (this.isNotified || this.closed) return;
    this.isNotified = true;
    if (this.wake) this.deliverSoon();
  }

  /** Discards earlier wake-ups at the start of an attempt. */
  reset(): void {
    this.isNotified = false;
  }

  /** Stops delivery after a grant or an abandonment. */
  close(): void {
    this.closed = true;
    this.wake = undefined;
  }

  /** Deferred, so that `wake` never runs in the middle of another operation. */
  private deliverSoon(): void {
    queueMicrotask(() => {
      if (!this.isNotified || this.closed) return;
      try {
        this.wake?.();
      } catch (thrown) {
        this.report(thrown instanceof Error ? thrown : new Error(String(thrown)));
      }
    });
  }
}
