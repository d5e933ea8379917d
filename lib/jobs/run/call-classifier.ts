/** Decides, once for each decorator that a call passes, which kind of call it is. `run-pipeline.ts` has their table. */
import type { Lease } from '../../core/lease/lease.interface.js';
import type { ScheduledCall } from '../../nest/internals/schedule.js';
import { isRequest } from '../../nest/methods/handler-requests.js';
import { manualCallAt, type ManualCall } from '../../nest/methods/manual-call.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import type { JobRegistry } from '../definitions/job-registry.js';
import type { TickCall } from '../definitions/tick-call.js';
import { currentRunScope, type RunScope } from '../run-scope.js';
import type { DueTick, JobScheduler } from '../schedule/job-scheduler.js';
import { HandlerScope } from './handler-call-runner.js';
import type { TickClaimer } from './tick-claimer.js';

type Kind<Name, Fields = unknown> = Readonly<{ kind: Name; call: ScheduledCall } & Fields>;

/** A timer has fired a tick that all instances share. */
export type Tick = Kind<'tick', { job: JobDefinition; tick: DueTick }>;
/** Application code has called the method. Nest's `@Interval` and `@Timeout` leave no mark, so they count too. */
export type Direct = Kind<'direct', { job: JobDefinition; tick: DueTick }>;
/** A route has called the method. Without `job`, this process does not schedule it, or another decorator starts the run. */
export type Manual = Kind<'manual', { job: JobDefinition | undefined; manual: ManualCall }>;
/** A retry, triggered run, catch-up or dependent run, whose start is recorded, has reached `@OncePerTick`. */
export type Requested = Kind<'requested', { scope: RunScope }>;
/** A run that has started, of any kind, has reached another decorator. If that is a cron tick's run, it `ownsTick`. */
export type Inner = Kind<'inner', { scope: RunScope; ownsTick: boolean }>;
/** A `@OncePerTick` method has called itself, or a `super` method with that decorator. */
export type Reentrant = Kind<'reentrant', { lease: Lease }>;
/** A transport has called the method as its handler. */
export type Handler = Kind<'handler', { job: JobDefinition | undefined }>;
/** This process does not know the method as a job, as in a unit test, or an inner `@OncePerTick` will start the run. */
export type Untracked = Kind<'untracked'>;
/** `@OncePerTick` has a tick, but no run to start: the job is unknown, or has no history and encloses the call. */
export type ClaimOnly = Kind<'claim-only', { tick: DueTick }>;

export class CallClassifier {
  constructor(
    private readonly registry: JobRegistry,
    private readonly scheduler: JobScheduler,
    private readonly claimer: TickClaimer,
  ) {}

  /** For `@LeaderOnly`, `@Locked` and `@Sharded`. */
  ofGuard(call: ScheduledCall): Handler | Manual | Tick | Direct | Inner | Untracked {
    const job = this.registry.jobOf(call);
    if (isRequest(call.site, call.property)) return { kind: 'handler', call, job };
    const scope = job && scopeOf(job.name);
    const ownsTick = call.schedule.kind === 'cron' && scope?.order.cause === 'cron';
    if (scope) return { kind: 'inner', call, scope, ownsTick };
    const manual = manualCallAt(call.site);
    if (manual) return { kind: 'manual', call, job: job?.isOncePerTick ? undefined : job, manual };
    if (!job || job.isOncePerTick) return { kind: 'untracked', call };
    const tick = this.scheduler.tickOf(job, call);
    return { kind: tick.origin === 'call' ? 'direct' : 'tick', call, job, tick };
  }

  /** For `@OncePerTick` and registered jobs. */
  ofOncePerTick(call: TickCall): Reentrant | Handler | Manual | Requested | Tick | Direct | ClaimOnly {
    const claimed = this.claimer.enclosing(call.settings.job);
    if (claimed) return { kind: 'reentrant', call, lease: claimed.lease };
    const job = this.registry.get(call.settings.job);
    if (call.isRequest) return { kind: 'handler', call, job };
    const manual = manualCallAt(call.site);
    if (manual) return { kind: 'manual', call, job, manual };
    const scope = scopeOf(call.settings.job);
    if (scope?.isRecorded) return { kind: 'requested', call, scope };
    const tick = this.scheduler.claimedTickOf(call);
    if (!job || scope) return { kind: 'claim-only', call, tick };
    return { kind: tick.origin === 'call' ? 'direct' : 'tick', call, job, tick };
  }
}

/** Returns the run that encloses the caller, if it is a run of this job. */
function scopeOf(job: string): RunScope | undefined {
  const scope = currentRunScope();
  return scope?.job === job && !(scope instanceof HandlerScope) ? scope : undefined;
}
