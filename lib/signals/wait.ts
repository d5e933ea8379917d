/** Implements one-shot waits for any or all of several signals. */
import { forgetAbort, onceAborted } from '../common/async/abort.js';
import type { Clock, Timer } from '../common/time/clock.js';
import { LockTimeoutError, LockUnavailableError, quote } from '../common/errors/errors.js';
import type { SubscriptionManager } from './subscription-manager.js';
import type { SignalSubscriber } from './subscriber-registry.js';
import type { SignalEnvelope } from './signal-envelope.js';
import { matches } from './signal-name.js';

/** A received signal. */
export interface Signal<T = unknown> {
  /** The full name, even if the signal was matched by a pattern. */
  readonly name: string;
  /** The payload, or null if none was sent. */
  readonly data: T;
}

export function signalOf({ name, data }: SignalEnvelope): Signal {
  // parsed per subscriber, because one may mutate it
  return { name, data: JSON.parse(data) as unknown };
}

export interface WaitLimits {
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  /** How long subscribing is retried if the timeout is 0. */
  readonly retryMs: number;
}

/** Extends a wait whose subscription is unconfirmed, when it is still unknown whether the signal was sent. */
const SUBSCRIBE_GRACE_MS = 200;

/** The subscriber for one pattern of a wait. */
class PatternSubscriber implements SignalSubscriber {
  readonly isPersistent = false;
  signal: Signal | undefined;
  isSubscribed = false;

  constructor(
    readonly pattern: string,
    private readonly wait: Wait,
  ) {}

  onSignal(envelope: SignalEnvelope): boolean {
    return this.wait.onSignal(envelope);
  }

  onSubscribed(): void {
    this.isSubscribed = true;
    this.wait.onSubscribed();
  }

  onSubscribeFailed(error: Error): void {
    this.wait.onSubscribeFailed(error);
  }

  fail(error: Error): void {
    this.wait.end(error);
  }
}

/** Settles once: with the signals, or on timeout, abort or failure. */
class Wait {
  private readonly subscribers: readonly PatternSubscriber[];
  private readonly startMs: number;
  private timer: Timer | undefined;
  private isTimedOut: boolean;
  private isSettled = false;
  private readonly onAbort = (): void => this.end(this.limits.signal?.reason);

  constructor(
    patterns: readonly string[],
    private readonly needsAll: boolean,
    private readonly limits: WaitLimits,
    private readonly subscriptions: SubscriptionManager,
    private readonly clock: Clock,
    private readonly resolve: (signals: readonly Signal[]) => void,
    private readonly reject: (reason: unknown) => void,
  ) {
    this.startMs = clock.now();
    this.isTimedOut = limits.timeoutMs === 0;
    this.subscribers = patterns.map((pattern) => new PatternSubscriber(pattern, this));
  }

  begin(): void {
    const { timeoutMs, signal } = this.limits;
    if (signal) onceAborted(signal, this.onAbort);
    // a timeout of 0 still checks for a retained signal
    if (timeoutMs > 0 && timeoutMs < Infinity)
      this.timer = this.clock.setTimer(() => this.expire(), timeoutMs);
    for (const subscriber of this.subscribers) this.subscriptions.subscribe(subscriber);
  }

  private expire(): void {
    this.isTimedOut = true;
    // after an event-loop stall, timers fire before a signal that has already arrived is read
    this.timer = this.clock.setTimer(
      () => this.timeOut(),
      this.isSubscribed || this.subscriptions.lastError ? 0 : SUBSCRIBE_GRACE_MS,
    );
  }

  /** Counts a signal once, however many patterns match it. */
  onSignal(envelope: SignalEnvelope): boolean {
    if (this.isSettled) return false;
    const signals: Signal[] = [];
    let isAccepted = false;
    for (const subscriber of this.subscribers) {
      if (!subscriber.signal && matches(subscriber.pattern, envelope.name)) {
        isAccepted = true;
        subscriber.signal = signalOf(envelope);
        if (this.needsAll) this.subscriptions.unsubscribe(subscriber);
      }
      if (subscriber.signal) signals.push(subscriber.signal);
    }
    if (isAccepted && (!this.needsAll || signals.length === this.subscribers.length)) {
      this.unsubscribe();
      this.resolve(signals);
    }
    return isAccepted;
  }

  onSubscribed(): void {
    if (this.isTimedOut && this.isSubscribed) this.timeOut();
  }

  onSubscribeFailed(error: Error): void {
    const { timeoutMs, retryMs } = this.limits;
    if (timeoutMs === 0 && this.clock.now() - this.startMs >= retryMs) this.end(error);
  }

  private get isSubscribed(): boolean {
    return this.subscribers.every(({ isSubscribed, signal }) => isSubscribed || signal);
  }

  end(reason: unknown): void {
    this.unsubscribe();
    this.reject(reason);
  }

  private timeOut(): void {
    if (this.isSettled) return;
    const missing = this.subscribers.filter(({ signal }) => !signal).map(({ pattern }) => quote(pattern));
    const cause =
      this.subscriptions.lastError ??
      (this.isSubscribed ? undefined : new Error('the server did not respond in time'));
    const waitedMs = Math.round(this.clock.now() - this.startMs);
    const [{ pattern: key } = { pattern: '' }] = this.subscribers;
    const what = missing.join(this.needsAll ? ' and ' : ' or ');
    this.end(
      cause
        ? new LockUnavailableError(
            `Could not determine whether the signal ${what} was sent within ${waitedMs} ms: ${cause.message}`,
            { key, cause },
          )
        : new LockTimeoutError(
            `The signal ${what} did not arrive within ${waitedMs} ms. Increase timeout, or use tryWait, which returns null on timeout.`,
            { key, waitedMs },
          ),
    );
  }

  private unsubscribe(): void {
    const { signal } = this.limits;
    this.isSettled = true;
    this.timer?.clear();
    if (signal) forgetAbort(signal, this.onAbort);
    for (const subscriber of this.subscribers) this.subscriptions.unsubscribe(subscriber);
  }
}

/**
 * Resolves with the signal that came first, or with one for each name in their order.
 *
 * @throws LockTimeoutError, LockUnavailableError, or the reason of the signal that aborts
 */
export function waitFor(
  patterns: readonly string[],
  needsAll: boolean,
  limits: WaitLimits,
  subscriptions: SubscriptionManager,
  clock: Clock,
): Promise<readonly Signal[]> {
  return new Promise((resolve, reject) => {
    new Wait(patterns, needsAll, limits, subscriptions, clock, resolve, reject).begin();
  });
}
