/** Runs backend calls with a timeout and classifies each outcome as success, denial or unknown. */
import { BackendError, isDenied, type Certainty } from '../../spi/backend-error.js';
import type { Clock } from '../../common/time/clock.js';
import { LockUnavailableError, show } from '../../common/errors/errors.js';
import { TimeoutQueue } from '../../common/time/timeout-queue.js';
import { setResponseTimer } from '../../common/time/timeouts.js';

/** A failed call. With `unknown` certainty, it may still have been executed. */
export interface Failure {
  readonly ok: false;
  readonly certainty: Certainty;
  readonly error: Error;
  /** True if no retry can succeed. */
  readonly isFinal?: true | undefined;
}

/** The result of a backend call. */
export type Outcome<T> = { readonly ok: true; readonly value: T } | Failure;

/** Receives the outcome of a call, once. */
export interface OutcomeListener<T> {
  onOutcome(outcome: Outcome<T>): void;
}

/** A backend call. Its outcome is delivered after `send` has returned. */
export interface Call<T> extends OutcomeListener<T> {
  send(): Promise<T>;
}

/**
 * Runs backend calls and delivers exactly one outcome for each. Nearly all have the same timeout, and share one timer.
 */
export class CallRunner {
  private readonly timeouts: TimeoutQueue;

  constructor(
    private readonly clock: Clock,
    readonly limitMs: number,
  ) {
    this.timeouts = new TimeoutQueue(clock, limitMs);
  }

  /**
   * Sends the call. A timeout, or any rejection other than a BackendError, is an unknown outcome.
   *
   * @param nowMs a recent clock reading
   */
  run<T>(call: Call<T>, nowMs: number, timeoutMs = this.limitMs): void {
    if (timeoutMs !== this.limitMs) return runWithOwnTimer(this.clock, call, timeoutMs);
    // Sends first, so that the bookkeeping overlaps the round trip.
    this.watch(sendSafely(call), call, nowMs);
  }

  /** Applies the timeout to a request that was already sent. */
  watch<T>(response: Promise<T>, listener: OutcomeListener<T>, nowMs: number): void {
    const { timeouts } = this;
    const timeout = timeouts.add(() => listener.onOutcome(timeoutFailure(this.limitMs)), nowMs);
    response.then(
      (value) => timeouts.delete(timeout) && listener.onOutcome({ ok: true, value }),
      (reason: unknown) => timeouts.delete(timeout) && listener.onOutcome(failureOf(reason)),
    );
  }

  /** The promise form of {@link run}. Never rejects. */
  outcome<T>(
    send: () => Promise<T>,
    timeoutMs = this.limitMs,
    nowMs = this.clock.now(),
  ): Promise<Outcome<T>> {
    return new Promise((resolve) => {
      this.run({ send, onOutcome: resolve }, nowMs, timeoutMs);
    });
  }

  /** Times out all pending calls, so that no caller waits forever. */
  stop(): void {
    this.timeouts.close();
  }
}

/** Runs one call with its own timer. Never rejects, like {@link CallRunner.outcome}. */
export function outcomeOf<T>(clock: Clock, timeoutMs: number, send: () => Promise<T>): Promise<Outcome<T>> {
  return new Promise((resolve) => {
    runWithOwnTimer(clock, { send, onOutcome: resolve }, timeoutMs);
  });
}

function runWithOwnTimer<T>(clock: Clock, call: Call<T>, timeoutMs: number): void {
  let isPending = true;
  const onOutcome = (outcome: Outcome<T>): void => {
    if (!isPending) return;
    isPending = false;
    timer.clear();
    call.onOutcome(outcome);
  };
  const timer = setResponseTimer(clock, () => onOutcome(timeoutFailure(timeoutMs)), timeoutMs);
  sendSafely(call).then(
    (value) => onOutcome({ ok: true, value }),
    (reason: unknown) => onOutcome(failureOf(reason)),
  );
}

/** Always returns a promise, even if a third-party backend throws or returns synchronously. */
export function sendSafely<T>(call: Pick<Call<T>, 'send'>): Promise<T> {
  try {
    return Promise.resolve(call.send());
  } catch (thrown) {
    const cause = thrown as Error;
    return Promise.reject(cause);
  }
}

function timeoutFailure(timeoutMs: number): Failure {
  const error = new BackendError(
    `the lock server did not respond within ${Math.round(timeoutMs)} ms`,
    'unknown',
  );
  return { ok: false, certainty: 'unknown', error };
}

/** Anything other than a BackendError is an unknown outcome. */
export function failureOf(reason: unknown): Failure {
  if (reason instanceof BackendError) {
    return { ok: false, certainty: reason.certainty, error: reason, isFinal: reason.isFinal };
  }
  const error = reason instanceof Error ? reason : new Error(`the backend rejected with ${textOf(reason)}`);
  return { ok: false, certainty: 'unknown', error };
}

/** `String` throws for an object without a prototype, which would leave the call without an outcome. */
function textOf(reason: unknown): string {
  try {
    return String(reason);
  } catch {
    return show(reason);
  }
}

/** Whether a call that has thrown this error may still have taken effect on the server. */
export function isOutcomeUnknown(error: unknown): boolean {
  if (!(error instanceof LockUnavailableError) || isDenied(error.cause)) return false;
  // A failure to connect is `unknown` so that it is retried, but no request was sent.
  return !(error.cause instanceof BackendError && error.cause.code === 'BACKEND_UNREACHABLE');
}
