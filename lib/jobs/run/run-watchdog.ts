/** The rules for runs that last too long, whatever kind of job they belong to. */
import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import type { Clock, Timer } from '../../common/time/clock.js';
import { LockError } from '../../common/errors/errors.js';
import { isTimeLimit } from '../../runtime/at-most.js';
import { LONG_WORK_MS } from '../../runtime/hang-detector.js';
import type { RunAlert } from '../records/run-journal.js';
import { MIN_BLOCKED_MS } from '../rules/blocking-rule.js';

/** A run with a retry left gets this long to react to its signal, because only a last attempt is a failure. */
const STOP_GRACE_MS = 1_000;
export const CHECK_INTERVAL_MS = 5_000;

/** A run, as far as its duration is concerned. */
export interface WatchedRun {
  readonly job: string;
  readonly id: string;
  readonly atMostMs: number | undefined;
  /** Whether a guard logs it when it takes long, as `@Locked`, `@LeaderOnly` and `@Sharded` do. */
  readonly isWatchedByGuard: boolean;
  /** Whether it has a decorator with the option `atMost`, which `@LeaderOnly` and `@Sharded` lack. */
  acceptsAtMost(): boolean;
  hasRetry(): boolean;
  /** Whether later ticks keep being skipped or delayed because of it. */
  isBlocking(): boolean;
  abort(reason: unknown): void;
  alert(alert: RunAlert): void;
  warn(message: string): void;
}

/**
 * Signals a run at its `atMost`, and reports it while it is still going, because it may never return. The run keeps its
 * locks, its slot and its open record, so `overlap` goes on excluding it.
 *
 * A run within its `atMost` is healthy, however many ticks it holds up. Only a run without one is checked for that.
 */
export class RunWatchdog {
  /** Whether it has been reported as timed out, so that its end needs no report. */
  isReported = false;
  private readonly beganMs: number;
  /** Whether it is still to be logged if it takes long. */
  private needsWarning: boolean;
  private isExpired = false;
  private isStopped = false;
  private limitTimer: Timer | undefined;
  private checkTimer: Timer | undefined;
  private readonly listeners = new Map<() => void, AbortSignal>();

  constructor(
    private readonly clock: Clock,
    private readonly run: WatchedRun,
  ) {
    const { atMostMs } = run;
    this.beganMs = clock.now();
    this.needsWarning = !run.isWatchedByGuard;
    if (atMostMs !== undefined) this.limitTimer = clock.setTimer(() => this.onAtMost(), atMostMs, true);
    else this.checkTimer = clock.setTimer(() => this.check(), MIN_BLOCKED_MS, true);
  }

  /** Also true before the timer has fired, as after a blocked event loop. */
  get isTimedOut(): boolean {
    return this.isExpired || this.elapsedMs >= (this.run.atMostMs ?? Infinity);
  }

  /** Makes the `atMost` of one of the job's own locks count as the run's. */
  followLimit(signal: AbortSignal): void {
    if (this.isStopped) return;
    const listener = (): void => {
      if (isTimeLimit(signal.reason)) this.expire(signal.reason);
    };
    this.checkTimer?.clear();
    this.listeners.set(listener, signal);
    if (signal.aborted) listener();
    else onceAborted(signal, listener);
  }

  stop(): void {
    this.isStopped = true;
    this.limitTimer?.clear();
    this.checkTimer?.clear();
    this.listeners.forEach(forgetAbort);
  }

  get elapsedMs(): number {
    return this.clock.now() - this.beganMs;
  }

  private onAtMost(): void {
    const { job, atMostMs } = this.run;
    const message = `${job} has run for longer than its atMost of ${atMostMs} ms and was signalled to stop.`;
    this.run.warn(message);
    this.expire(new LockError(message));
  }

  /** A run that stops at once is reported by its end instead, with its own error. */
  private expire(reason: Error): void {
    if (this.isExpired) return;
    this.isExpired = true;
    this.limitTimer?.clear();
    const graceMs = this.run.hasRetry() ? STOP_GRACE_MS : 0;
    this.limitTimer = this.clock.setTimer(() => this.reportOverrun(), graceMs, true);
    this.run.abort(reason);
  }

  private reportOverrun(): void {
    this.isReported = true;
    this.run.alert({
      outcome: 'timed-out',
      reason: 'at-most',
      error:
        'It has outlasted its atMost and has not stopped at its signal. It keeps its locks until it ends.',
    });
  }

  private check(): void {
    const seconds = Math.round(this.elapsedMs / 1_000);
    const limit = this.run.acceptsAtMost() ? '; set atMost to state how long it may take' : '';
    const remedy = `If it hangs, cancel it or restart its instance${limit}.`;
    if (this.run.isBlocking())
      return this.run.alert({
        outcome: 'skipped',
        reason: 'blocked',
        error: `Later ticks keep being skipped or delayed, because the run ${this.run.id} has been in progress for ${seconds} s. ${remedy}`,
      });
    if (this.needsWarning && this.elapsedMs >= LONG_WORK_MS) {
      this.needsWarning = false;
      this.run.warn(
        `The run ${this.run.id} has been in progress for ${seconds} s without a time limit. ${remedy}`,
      );
    }
    this.checkTimer = this.clock.setTimer(() => this.check(), CHECK_INTERVAL_MS, true);
  }
}
