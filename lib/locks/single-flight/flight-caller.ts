/** One call of `singleFlight` that has missed the cache. */
import { AsyncResource } from 'node:async_hooks';
import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import type { Clock, Timer } from '../../common/time/clock.js';
import type { CallRecord } from '../../core/holders/call-record.js';
import type { ResolvedLockOptions } from '../../core/input/options.js';
import type { Load, OnFlightUnavailable, SingleFlightOptions } from './flight-options.js';

export interface FlightCall {
  readonly cached: SingleFlightOptions<unknown>['cached'];
  readonly load: Load<unknown>;
  readonly onUnavailable: OnFlightUnavailable;
  readonly lockOptions: ResolvedLockOptions;
  /** Names the caller in holder reports. */
  readonly record: CallRecord;
  readonly signal: AbortSignal;
  /** The start of its wait. */
  readonly sinceMs: number;
  /** Whether its first read got no response, so that a second one is pointless. */
  readonly isCacheDown: boolean;
  /** The limit of one call of `cached`. */
  readonly maxReadMs: number;
}

/** The flight, as its callers see it. */
export interface CallerHost {
  onDeadline(caller: FlightCaller): void;
  onLeave(caller: FlightCaller): void;
}

/** Has its own deadline, signal and async context, so that it can leave without affecting the other callers. */
export class FlightCaller {
  readonly result: Promise<unknown>;
  /** Whether its wait is over, and it stays only for the next response of the lock server. */
  isOverdue: boolean;
  private readonly context = new AsyncResource('nestjs-interlock.flight');
  private timer: Timer | undefined;
  private resolve!: (result: unknown) => void;

  constructor(
    readonly call: FlightCall,
    private readonly clock: Clock,
    private readonly host: CallerHost,
  ) {
    const { signal, lockOptions, sinceMs } = call;
    this.result = new Promise((resolve) => {
      this.resolve = resolve;
    });
    this.isOverdue = lockOptions.waitMs === 0;
    if (lockOptions.waitMs > 0 && lockOptions.waitMs < Infinity)
      this.timer = clock.setTimer(
        () => host.onDeadline(this),
        Math.max(0, sinceMs + lockOptions.waitMs - clock.now()),
      );
    onceAborted(signal, this.onAbort);
  }

  inContext<T>(body: () => T): T {
    return this.context.runInAsyncScope(body);
  }

  /** Moves the deadline, once. */
  grantGrace(ms: number): void {
    this.isOverdue = true;
    this.timer = this.clock.setTimer(() => this.host.onDeadline(this), ms);
  }

  clearDeadline(): void {
    this.timer?.clear();
  }

  /** Leaves the flight, and settles like `answer`, which runs in the caller's async context. */
  settle(answer: () => unknown): void {
    this.clearDeadline();
    forgetAbort(this.call.signal, this.onAbort);
    this.host.onLeave(this);
    this.resolve(this.inContext(async () => answer()));
  }

  reject(error: unknown): void {
    this.settle(() => {
      throw error;
    });
  }

  private readonly onAbort = (): void => this.reject(this.call.signal.reason);
}
