/** Presents a lock service of this release to the decorators and features of an older one. */
import { withJitter } from '../common/time/backoff.js';
import type { ServiceRuntime } from '../locks/service-runtime.js';
import { skipCall } from '../nest/invocation/job-tracker.js';
import { refusalOf, type JobHooks } from '../nest/invocation/shared-jobs.js';
import { DOUBLES } from '../runtime/test-doubles.js';
import { RUNNER, type BackgroundWork, type GuardRunner } from './guard-runner.js';
import { codeOfOldRefusal } from './refusal-codes.js';

/** @param jobHooks becomes the runner's `work`, where the job runtime of any release assigns its hooks */
export function exposeToOldReleases(locks: object, runtime: ServiceRuntime, jobHooks: JobHooks): void {
  Object.assign(locks, { [RUNNER]: createRunner(locks, runtime, jobHooks) });
}

function createRunner(locks: object, runtime: ServiceRuntime, jobHooks: JobHooks): GuardRunner {
  const { context, leases, calls, queueTelemetry, jobs } = runtime;
  const { clock, identity, server, log, events, startup, shutdown } = context;
  return {
    clock,
    identity,
    server,
    queueTelemetry,
    get traits() {
      return context.traits;
    },
    get grantsAll() {
      return DOUBLES in locks;
    },
    get isObserved() {
      return events.observed;
    },
    get closesLast() {
      return shutdown.isStopDeferred;
    },
    set closesLast(isDeferred) {
      shutdown.isStopDeferred = isDeferred;
    },
    work: Object.assign<JobHooks, BackgroundWork>(jobHooks, {
      closing: shutdown.closing,
      over: shutdown.drained,
      refusal: (scheduled) => refusalOf(context, jobHooks, scheduled)?.why,
      run: (work) => shutdown.track(work),
      drain: () => shutdown.drain(),
    }),
    features: {
      closers: shutdown.closers,
      beginBootstrap: () => startup.beginBootstrap(),
      endBootstrap: () => startup.endBootstrap(),
      afterBootstrap: (start) => startup.afterBootstrap(start, '@Consumes or @OnSignal'),
    },
    windDown: (step) => shutdown.runStep(step),
    random: () => Math.random(),
    spread: withJitter,
    run: (call) => calls.run(call),
    runScheduled: (call, scheduled) => calls.runScheduled(call, scheduled),
    observe: (call, isUncancellable) => calls.observe(call, isUncancellable),
    contest: (key, options, holder, renewEveryMs, onQueued, keyAgeMs) =>
      leases.acquire(key, options, { identity: holder, renewEveryMs, onQueued, keyAgeMs }),
    within: (lease, body) => leases.within(lease, body),
    skip: (site, key, why) => skipCall(context, jobs, { site, key, why, code: codeOfOldRefusal(why) }),
    announce: (event) => events.alert(event),
    warn: (message, cause) => log.warn(message, cause),
  };
}
