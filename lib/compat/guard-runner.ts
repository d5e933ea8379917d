/**
 * The interface between loaded copies of the releases `ae6d43f` and `46d6ce0`: a `GuardRunner` on each lock service.
 * A dependency of the application may bring such a release, so none of these names may change.
 */
import type { Observable } from 'rxjs';
import type { Clock } from '../common/clock.js';
import type { LockEvent } from '../core/telemetry/events.js';
import type { HeldLease, Lease } from '../core/lease/lease.js';
import type { LockOptions } from '../core/input/options.js';
import type { ServerAccess } from '../core/server/server-access.js';
import type { ScheduledCall } from '../nest/internals/schedule.js';
import type { ClaimedRun } from '../nest/invocation/job-tracker.js';
import type { QueueTelemetry } from '../runtime/queue-telemetry.js';
import type { Startup } from '../runtime/startup.js';
import type { BackendTraits } from '../spi/lock-backend.js';

export const RUNNER: unique symbol = Symbol.for('nestjs-interlock.runner');

/** The release that runs the jobs of a lock service assigns these. */
export interface JobHooks {
  objection: (call: ScheduledCall) => string | undefined;
  claimedRun: () => ClaimedRun | undefined;
  account: (call: ScheduledCall, run: () => Promise<unknown>) => Promise<unknown>;
  leftOut: (site: string, why: string) => void;
}

interface BackgroundWork extends JobHooks {
  readonly closing: AbortSignal;
  readonly over: AbortSignal;
  refusal(scheduled: ScheduledCall | undefined): string | undefined;
  run<T>(work: () => Promise<T>): Promise<T>;
  drain(): Promise<void>;
}

/** The methods that run the calls of `@Locked` and `LockInterceptor`. */
export interface CallRunner<Call> {
  run(call: Call): Promise<unknown>;
  runScheduled(call: Call, scheduled: ScheduledCall): Promise<unknown>;
  observe(call: Call, isUncancellable?: boolean): Observable<unknown>;
}

export interface GuardRunner<Call = never> extends CallRunner<Call> {
  /** True for pass-through test locks. */
  readonly grantsAll: boolean;
  closesLast: boolean;
  readonly clock: Clock;
  readonly identity: string;
  readonly traits: BackendTraits;
  readonly server: ServerAccess;
  readonly work: BackgroundWork;
  /** Absent in `ae6d43f`, like the next two. */
  readonly features?: Startup & { readonly closers: Set<() => Promise<void>> };
  readonly queueTelemetry?: QueueTelemetry;
  readonly isObserved?: boolean;
  readonly windDown: (work: () => Promise<void>) => Promise<void>;
  random(): number;
  spread(maxMs: number): number;
  contest(
    key: string,
    options: LockOptions,
    identity?: string,
    renewEveryMs?: number,
    onQueued?: () => void,
    keyAgeMs?: number,
  ): Promise<HeldLease>;
  within<T>(lease: HeldLease, body: (lease: Lease) => Promise<T> | T): Promise<T>;
  skip(site: string, key: string, why: string): undefined;
  announce(event: LockEvent): void;
  warn(message: string, cause?: unknown): void;
}

export interface RunnerOwner<Call = never> {
  readonly [RUNNER]?: GuardRunner<Call>;
}
