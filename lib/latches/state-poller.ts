/** Waits for a latch or barrier by polling its state. */
import { forgetAbort, onceAborted } from '../common/async/abort.js';
import type { Clock, Timer } from '../common/time/clock.js';
import { PollLoop } from '../common/time/poll-loop.js';
import type { PollTimer } from './poll-timer.js';
import type { TopicEmitter } from './topic-emitter.js';
import { isRetryable } from '../common/time/retry.js';

export type PollResult<S> = { readonly state: S } | { readonly error: unknown };

export interface PollTarget<S> {
  /** A notification for this topic triggers a poll. */
  readonly topic: string;
  readonly poll: () => Promise<S>;
  /** The interval without notifications. */
  readonly pollMs: number;
  /** Default: a timer of its own. */
  readonly timer?: PollTimer | undefined;
}

export interface WaitLimits {
  readonly timeoutMs: number;
  readonly signals: readonly AbortSignal[];
}

type Waiter<S> = (result: PollResult<S>) => void;

/** Shares one polling loop among local waiters. The loop runs only while there are any. */
export class StatePoller<S> {
  private readonly waiters = new Set<Waiter<S>>();
  private readonly loop: PollLoop;
  /** Set while the loop runs. */
  private unsubscribe: (() => void) | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly topics: TopicEmitter,
    private readonly target: PollTarget<S>,
    private readonly onIdle: () => void = () => undefined,
  ) {
    this.loop = new PollLoop({
      clock: target.timer ? { now: () => clock.now(), setTimer: target.timer } : clock,
      poll: () => this.poll(),
      keepsProcessAlive: true,
    });
  }

  /**
   * Resolves with the first satisfying result, or the latest at the timeout. Always awaits one poll that began after
   * this call.
   *
   * @throws the reason of a signal that aborts first
   */
  until(isSatisfied: (state: S) => boolean, { timeoutMs, signals }: WaitLimits): Promise<PollResult<S>> {
    const aborted = signals.find((signal) => signal.aborted);
    if (aborted) {
      if (!this.unsubscribe) this.onIdle();
      return Promise.reject(aborted.reason as Error);
    }
    return new Promise((resolve, reject) => {
      let last: PollResult<S> | undefined;
      let isTimedOut = false;
      const settle = (act: () => void): void => {
        timer?.clear();
        signals.forEach((signal, nth) => forgetAbort(signal, aborts[nth] as () => void));
        this.waiters.delete(waiter);
        if (this.waiters.size === 0) this.pollNow();
        act();
      };
      const waiter = (result: PollResult<S>): void => {
        last = result;
        const isOver = 'state' in result ? isSatisfied(result.state) : !isRetryable(result.error);
        if (isOver || isTimedOut) settle(() => resolve(result));
      };
      const aborts = signals.map((signal) => () => settle(() => reject(signal.reason as Error)));
      const onTimeout = (): void => {
        isTimedOut = true;
        const result = last;
        if (result) settle(() => resolve(result));
      };
      const timer: Timer | undefined =
        timeoutMs < Infinity ? this.clock.setTimer(onTimeout, timeoutMs) : undefined;
      signals.forEach((signal, nth) => onceAborted(signal, aborts[nth] as () => void));
      this.waiters.add(waiter);
      this.pollNow();
    });
  }

  private readonly pollNow = (): void => void this.loop.wake();

  /** Returns the delay until the next poll. */
  private async poll(): Promise<number> {
    if (this.waiters.size === 0) {
      this.unsubscribe?.();
      this.unsubscribe = undefined;
      this.onIdle();
      return Infinity;
    }
    this.unsubscribe ??= this.topics.on(this.target.topic, this.pollNow);
    const present = [...this.waiters];
    const result = await this.target.poll().then(
      (state) => ({ state }),
      (error: unknown) => ({ error }),
    );
    for (const waiter of present) if (this.waiters.has(waiter)) waiter(result);
    return this.target.pollMs;
  }
}
