import { LockConfigurationError, show } from '../common/errors/errors.js';
import { LeaderService } from '../leadership/leader.service.js';
import { leaderServiceToken } from '../leadership/leader.tokens.js';
import { implementationFor } from '../runtime/test-doubles.js';
import { ShardService } from '../sharding/shard.service.js';
import { shardServiceToken } from '../sharding/shard.tokens.js';
import { hasRuntime, runtimeOf } from '../locks/runtime-of.js';
import { serviceOf, setService } from '../nest/tokens/service-property.js';
import type { LockService } from '../locks/lock.service.js';
import { jobRuntimeToken, lockServiceToken } from '../nest/tokens/lock.tokens.js';
import { passThroughLocks } from './pass-through.js';

type Companion = LeaderService | ShardService;

/** By lock service and kind. Instances share them, as in an application, so that they do not compete. */
const companions = new WeakMap<LockService, Map<unknown, Companion>>();
const provided = new WeakSet<object>();

/**
 * Injects a lock service into an instance created with `new`, as Nest does for its providers, so that its
 * guarded methods can be called in a plain unit test. Elections and shards start with it, and end at `locks.stop()`.
 *
 * @param locks default: {@link passThroughLocks}
 * @param name the `locks` option of the decorators that should use the service; default: decorators without
 *   that option
 * @returns the instance
 * @throws LockConfigurationError if no method of the instance would use the service
 *
 * @example
 * const orders = provideLocks(new Orders(repository));
 * await orders.settle(order);
 */
export function provideLocks<T extends object>(
  instance: T,
  locks: LockService = passThroughLocks(),
  name?: string,
): T {
  const token = lockServiceToken(name);
  if (typeof instance !== 'object' || instance === null) {
    throw new LockConfigurationError(
      `provideLocks was given ${show(instance)}; expected an instance with guarded methods.`,
    );
  }
  if (typeof locks !== 'object' || locks === null || !hasRuntime(locks)) {
    throw new LockConfigurationError(
      `provideLocks was given ${show(locks)} as locks; expected a LockService, such as passThroughLocks() or LockDriver.locks.`,
    );
  }
  const features = [
    [leaderServiceToken(name), LeaderService],
    [shardServiceToken(name), implementationFor(locks, 'ShardService', ShardService)],
  ] as const;
  const used = features.filter(([feature]) => feature in instance);
  if (!(token in instance) && used.length === 0) {
    const whose = name === undefined ? 'without the locks option' : `with { locks: '${name}' }`;
    throw new LockConfigurationError(
      `${instance.constructor.name} has no @Locked method ${whose}, so it would not use this lock service. Correct or omit the name passed to provideLocks.`,
    );
  }
  setService(instance, token, locks);
  // an instance that Nest created has the job runtime of its former service
  setService(instance, jobRuntimeToken(name), undefined);
  for (const [feature, type] of used) {
    const current = serviceOf(instance, feature) as object | undefined;
    if (!current || provided.has(current)) setService(instance, feature, companionOf(locks, type));
  }
  return instance;
}

/** Starts the service on first use. */
export function companionOf(locks: LockService, type: new (locks: LockService) => Companion): Companion {
  const known = companions.get(locks) ?? new Map<unknown, Companion>();
  const existing = known.get(type);
  if (existing) return existing;
  const created = new type(locks);
  companions.set(locks, known.set(type, created));
  provided.add(created);
  runtimeOf(locks).context.shutdown.closers.add(() => created.onModuleDestroy());
  created.onApplicationBootstrap();
  return created;
}
