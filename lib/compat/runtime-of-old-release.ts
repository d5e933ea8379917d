/** Presents a lock service of an older release to the decorators and features of this one. */
import type { RuntimeOwner, ServiceRuntime } from '../locks/service-runtime.js';
import { createJobTracker } from '../nest/invocation/shared-jobs.js';
import type { LeaseSource } from '../runtime/lease-source.js';
import type { RuntimeContext } from '../runtime/runtime-context.js';
import { DeferredStartup } from '../runtime/startup.js';
import { DOUBLES } from '../runtime/test-doubles.js';
import { createQueueTelemetry } from '../runtime/queue-telemetry.js';
import { runnerOf, type GuardRunner } from './guard-runner.js';

/** By runner, because each token of an instrumented lock service has its own proxy. */
const adapted = new WeakMap<object, ServiceRuntime>();

/** Returns the same runtime on each call for a service; undefined for a mock. */
export function runtimeOfOldRelease(locks: RuntimeOwner): ServiceRuntime | undefined {
  const runner = runnerOf(locks);
  if (!runner) return undefined;
  const known = adapted.get(runner);
  if (known) return known;
  const context = contextOfOldRelease(runner);
  const runtime = {
    context,
    leases: leasesOfOldRelease(runner, (key) => locks.inspect(key)),
    calls: runner,
    queueTelemetry: runner.queueTelemetry ?? createQueueTelemetry(),
    jobTelemetry: {},
    jobs: createJobTracker(context, runner.work),
  };
  adapted.set(runner, runtime);
  return runtime;
}

function contextOfOldRelease(runner: GuardRunner): RuntimeContext {
  const { clock, identity, server, work, features } = runner;
  return {
    clock,
    identity,
    server,
    get traits() {
      return runner.traits;
    },
    log: { warn: (message, cause) => runner.warn(message, cause) },
    events: {
      get observed() {
        return runner.isObserved === true;
      },
      alert: (event) => runner.announce(event),
    },
    startup: features ?? new DeferredStartup(clock, (message) => runner.warn(message)),
    shutdown: {
      closing: work.closing,
      drained: work.over,
      closers: features?.closers ?? new Set(),
      get isStopDeferred() {
        return runner.closesLast;
      },
      set isStopDeferred(isDeferred) {
        runner.closesLast = isDeferred;
      },
      track: (task) => work.run(task),
      drain: () => work.drain(),
      runStep: (step) => runner.windDown(step),
    },
  };
}

function leasesOfOldRelease(runner: GuardRunner, inspect: LeaseSource['inspect']): LeaseSource {
  return {
    acquire: (key, options, { identity, renewEveryMs, onQueued, keyAgeMs } = {}) =>
      runner.contest(key, options, identity, renewEveryMs, onQueued, keyAgeMs),
    within: (lease, body) => runner.within(lease, body),
    inspect,
  };
}

/** Gives the pass-through locks of another release the doubles of this one. */
export function addDoublesToOldPassThrough(locks: object, doubles: object): void {
  if (runnerOf(locks)?.grantsAll === true && !(DOUBLES in locks))
    Object.defineProperty(locks, DOUBLES, { value: doubles });
}
