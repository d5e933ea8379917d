/** The response timer of `timeouts.ts` for hot paths: many requests with the same limit share one timer. */
import type { Clock, Timer } from './clock.js';
import { LinkedList, type Link } from '../collections/linked-list.js';
import { TIMEOUT_DEFERRAL_MS } from './timeouts.js';

/** The entry of one request. */
export interface QueuedTimeout extends Link<QueuedTimeout> {
  readonly onTimeout: () => void;
  /** The end of the current half. */
  dueAtMs: number;
  isInSecondHalf: boolean;
}

/**
 * A request passes through the queue twice, for half of the limit each. Entries therefore become due in FIFO order, and
 * a timely response touches no timer. The timer does not keep the process alive.
 */
export class TimeoutQueue {
  private readonly pending = new LinkedList<QueuedTimeout>();
  private readonly halfMs: number;
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    limitMs: number,
  ) {
    this.halfMs = limitMs / 2;
  }

  /** @param nowMs a recent clock reading */
  add(onTimeout: () => void, nowMs: number): QueuedTimeout {
    const dueAtMs = nowMs + this.halfMs;
    const timeout = { onTimeout, dueAtMs, isInSecondHalf: false, before: undefined, after: undefined };
    this.pending.add(timeout);
    this.timer ??= this.clock.setTimer(this.wake, this.halfMs, true);
    return timeout;
  }

  /** Returns false if the request has already timed out. */
  delete(timeout: QueuedTimeout): boolean {
    return this.pending.delete(timeout);
  }

  /** Times out all pending requests. */
  close(): void {
    this.timer?.clear();
    this.timer = undefined;
    for (const timeout of this.pending.toArray()) if (this.delete(timeout)) timeout.onTimeout();
  }

  private readonly wake = (): void => {
    const nowMs = this.clock.now();
    this.timer = this.clock.setTimer(() => this.expire(nowMs), TIMEOUT_DEFERRAL_MS, true);
  };

  private expire(nowMs: number): void {
    const { clock, pending } = this;
    for (let due = pending.first; due && due.dueAtMs <= nowMs; due = pending.first) {
      pending.delete(due);
      if (due.isInSecondHalf) due.onTimeout();
      else this.beginSecondHalf(due, nowMs);
    }
    this.timer = pending.first && clock.setTimer(this.wake, pending.first.dueAtMs - clock.now(), true);
  }

  private beginSecondHalf(timeout: QueuedTimeout, nowMs: number): void {
    timeout.isInSecondHalf = true;
    timeout.dueAtMs = nowMs + this.halfMs;
    this.pending.add(timeout);
  }
}
