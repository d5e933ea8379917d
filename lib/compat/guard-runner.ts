/**
 * The interface between loaded copies of the releases 0.1b and 0.1c: a `GuardRunner` on each lock service.
 * A dependency of the application may bring such a release, so none of these names may change.
 */
import type { Clock } from '../common/time/clock.js';
import type { LockEvent } from '../core/telemetry/events.js';
import type { Lease } from '../core/lease/lease.interface.js';
import type { HeldLease } from '../core/lease/lease.js';
import type { LockOptions } from '../core/input/options.js';
import type { ServerAccess } from '../core/server/server-access.js';
import type { ScheduledCall } from '../nest/internals/schedule.js';
import type { QueueTelemetry } from '../runtime/queue-telemetry.js';
import type { Startup } from '../runtime/startup.js';
import type { BackendTraits } from '../spi/lock-backend.js';
import type { JobHooks } from '../nest/invocation/shared-jobs.js';
import type { GuardedCallRunner } from '../locks/service-runtime.js';

export const RUNNER: unique symbol = Symbol.for('nestjs-interlock.runner');

export interface BackgroundWork {
  readonly closing: AbortSignal;
  readonly over: AbortSignal;
  refusal(scheduled: ScheduledCall | undefined): string | undefined;
  run<T>(work: () => Promise<T>): Promise<T>;
  drain(): Promise<void>;
}

export interface GuardRunner extends GuardedCallRunner {
  /** True for pass-through test locks. */
  readonly grantsAll: boolean;
  closesLast: boolean;
  readonly clock: Clock;
  readonly identity: string;
  readonly traits: BackendTraits;
  readonly server: ServerAccess;
  readonly work: BackgroundWork & JobHooks;
  /** Absent in 0.1b, like the next two. */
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

/** Returns the runner of a lock service of any release; undefined for a mock. */
export function runnerOf(locks: object): GuardRunner | undefined {
  return (locks as { readonly [RUNNER]?: GuardRunner })[RUNNER];
}
