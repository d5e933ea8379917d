/**
 * A route or resolver that calls a scheduled method asks for a manual run. Its request reaches only one instance, so a
 * skipped call would run nowhere: it becomes a requested run, or fails. Timers, hooks, listeners and jobs call on every
 * instance, where a run for each call would multiply the work.
 */
import { nextTurn } from '../../common/async/native-scheduling.js';
import { errorMessage, LockTimeoutError, LockUnavailableError } from '../../common/errors/errors.js';
import { currentEmitters } from '../../core/context/emitter.js';
import { currentRoute, type Route } from '../../nest/handlers/route-calls.js';
import { targetOf } from '../../nest/internals/instrumented-providers.js';
import type { ScheduledCall } from '../../nest/internals/schedule.js';
import { stallUntilExit } from '../../nest/methods/ending-process.js';
import { isRequest, refusedRequest } from '../../nest/methods/handler-requests.js';
import { manualCallStorage, type ManualCall, type ManualRefusal } from '../../nest/methods/manual-call.js';
import { asLogged } from '../../nest/methods/observable-results.js';
import { runStorage } from '../../nest/methods/run-storage.js';
import { BurstLogger } from '../../nest/logging/burst-logger.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { MIN_RECORDED_INTERVAL_MS } from '../definitions/job-plan.js';
import { isInTick } from '../schedule/trigger.js';
import { jobNameOf } from './direct-call-warner.js';
import { HandlerScope } from './handler-call-runner.js';

export interface RunRequester {
  /** Undefined if records are kept. */
  whyNoRecords(): string | undefined;
  /** Requests a manual run of the job. Resolves to false if no live instance has it. */
  request(job: string): Promise<boolean>;
}

export class ManualCalls {
  private readonly warnings: BurstLogger;
  private readonly refusals = new WeakSet<Error>();

  constructor(
    private readonly context: RuntimeContext,
    private readonly requester: RunRequester,
  ) {
    this.warnings = new BurstLogger(context.clock, (count, _, site) =>
      context.log.warn(`${site} did not run for ${count} more requests.`),
    );
  }

  /**
   * Passes the call of one decorator on to `next`. The outermost decorator of a route's call answers for all of them.
   *
   * @param prefersOthers whether to leave the run to the instances that have the job, if there are any
   */
  run(call: ScheduledCall, next: () => Promise<unknown>, prefersOthers = false): Promise<unknown> {
    const { site, property, hasArguments = false } = call;
    const stall = stallUntilExit(this.context);
    if (stall && !isInTick()) return stall;
    const route = currentRoute();
    if (!route || property === undefined) return next();
    const self = targetOf(call.self);
    const outer = manualCallStorage.getStore();
    if (outer?.isOpen && outer.self === self && outer.property === property) {
      outer.sites.add(site);
      return next();
    }
    if (!route.isOpen || isInJobOrListener() || isRequest(site, property)) return next();
    route.onJobCall();
    const manual = { self, property, hasArguments, sites: new Set([site]), isOpen: true };
    const answer = (): Promise<unknown> => this.answer(call, manual, next);
    const outcome =
      !prefersOthers || this.obstacleOf(call) !== undefined
        ? answer()
        : this.request(call, 'this process does not schedule it').then((isRequested) =>
            isRequested ? undefined : answer(),
          );
    return outcome.catch((error: unknown) => this.rethrowIfAwaited(error, route));
  }

  /**
   * A handler that has returned did not await the call. A helper or decorator in between would make the refusal an
   * unhandled rejection, so its log line has to do.
   */
  private async rethrowIfAwaited(error: unknown, route: Route): Promise<undefined> {
    if (!this.refusals.has(error as Error)) throw error;
    await nextTurn();
    if (route.isOpen) throw error;
    return undefined;
  }

  flush(): void {
    this.warnings.flush();
  }

  private async answer(
    call: ScheduledCall,
    manual: ManualCall,
    next: () => Promise<unknown>,
  ): Promise<unknown> {
    const { site } = call;
    const result = await manualCallStorage.run(manual, next).finally(() => (manual.isOpen = false));
    const { refusal, skippedRun } = manual;
    if (skippedRun === 'cancelled') throw this.logged(site, refusedRequest(site, 'its run was cancelled'));
    if (!refusal || refusal.isChosen || skippedRun === 'repeated') return result;
    await this.requestOrThrow(call, refusal);
    return undefined;
  }

  private async requestOrThrow(
    call: ScheduledCall,
    { key, why, isBusy, toError }: ManualRefusal,
  ): Promise<void> {
    const { site } = call;
    const obstacle = this.obstacleOf(call);
    if (obstacle === undefined && (await this.request(call, why))) return;
    const cause = `${why}, and no run can be requested, because ${obstacle ?? 'no live instance schedules it'}`;
    const busy = `${site} did not run for this request: ${cause}.`;
    if (isBusy) throw this.logged(site, new LockTimeoutError(busy, { key, waitedMs: 0 }));
    throw this.logged(site, (await toError?.()) ?? refusedRequest(site, cause));
  }

  /** @param why the reason not to run it here */
  private request(call: ScheduledCall, why: string): Promise<boolean> {
    return this.requester.request(jobNameOf(call)).catch((error: unknown) => {
      const message = `${call.site} did not run here, because ${why}, and the request for a run was not confirmed: ${errorMessage(error)}`;
      throw this.logged(call.site, new LockUnavailableError(message, { cause: error }));
    });
  }

  private obstacleOf({ hasArguments, schedule }: ScheduledCall): string | undefined {
    if (hasArguments) return 'the call has arguments';
    if (schedule.kind === 'interval' && schedule.everyMs < MIN_RECORDED_INTERVAL_MS)
      return `an interval below ${MIN_RECORDED_INTERVAL_MS} ms has no history`;
    return this.requester.whyNoRecords();
  }

  /** The route may not await the call; see `handledIfRefused`. */
  private logged(site: string, error: Error): Error {
    const { message } = error;
    const line = message.startsWith(site) ? message : `${site} did not run for this request. ${message}`;
    this.warnings.add({ source: site, kind: site }, () => this.context.log.warn(line));
    this.refusals.add(error);
    return asLogged(error);
  }
}

/** A request to a method that is both scheduled and a handler has a scope, but is no job. */
function isInJobOrListener(): boolean {
  const scope = runStorage.getStore();
  return (
    (scope !== undefined && !(scope instanceof HandlerScope)) || isInTick() || currentEmitters().length > 0
  );
}
