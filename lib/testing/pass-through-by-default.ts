import { isObject } from '../common/reflection.js';
import { LeaderService } from '../leadership/leader.service.js';
import type { LockService } from '../locks/lock.service.js';
import { hasRuntime } from '../locks/runtime-of.js';
import { setServiceFallback, type ServiceKind } from '../nest/tokens/service-fallback.js';
import { implementationFor, isAutomaticMock } from '../runtime/test-doubles.js';
import { ShardService } from '../sharding/shard.service.js';
import { passThroughLocks } from './pass-through.js';
import { companionOf } from './provide-locks.js';

/** Tells a real service from a mock, which need not have any member. */
const IS_REAL: Readonly<Record<ServiceKind, (service: object) => boolean>> = {
  locks: (service) => hasRuntime(service as LockService),
  leaders: (service) => 'runner' in service,
  shards: (service) => 'run' in service && 'owned' in service,
  jobs: (service) => 'runTick' in service,
};

/** By guarded instance, so that a call which one test leaves running cannot affect the next test. */
const services = new WeakMap<object, LockService>();

/**
 * Lets guarded methods and lock interceptors run as with `LockTestingModule.passThrough()` wherever they have no real
 * lock service: on an object from `new`, in a testing module without `LockModule`, or with a mock. Call it once in the
 * setup file of Jest or Vitest, and never in production, where it would hide a missing lock.
 *
 * A real service is never replaced, whether it comes from `LockModule`, `LockTestingModule` or `provideLocks()`. A
 * provider from `useFactory` or `useValue` gets its service only at `init()`, so until then it passes through even
 * beside `LockModule`. A provider from a request-scoped factory never gets one, and always passes through.
 *
 * @example
 * // test/setup.ts
 * passThroughByDefault();
 */
export function passThroughByDefault(): void {
  setServiceFallback((kind, injected, instance) =>
    isObject(injected) && !isAutomaticMock(injected) && IS_REAL[kind](injected)
      ? injected
      : passThroughService(kind, instance),
  );
}

function passThroughService(kind: ServiceKind, instance: object): object | undefined {
  // The decorators derive their own job runtime from the lock service.
  if (kind === 'jobs') return undefined;
  const locks = services.getOrInsertComputed(instance, () => passThroughLocks());
  if (kind === 'locks') return locks;
  const type = kind === 'leaders' ? LeaderService : implementationFor(locks, 'ShardService', ShardService);
  return companionOf(locks, type);
}
