import { recordGuard } from '../locks/guard-record.js';
import type { Guard } from './guard.js';
import { scheduleOfMethod } from '../locks/schedule.js';
import { shardSettings, type ShardOptions } from './shard-settings.js';
import type { Shard } from './shard.js';
import type { ShardService } from './shard.service.js';
import { shardServiceToken } from './shard.tokens.js';
import { guardedMethod } from '../locks/guarded-method.js';
import { wrapMethod } from '../locks/method-wrapper.js';
import { missing, requestService, serviceOf } from '../locks/service-property.js';
import { siteOf } from '../locks/site.js';
import { invoke } from '../locks/invoke.js';

const DECORATOR = "@Sharded({ group: 'imports', shards: 16 })";

/** The options of `@Sharded`. */
export interface ShardedOptions extends ShardOptions {
  /** The `name` of the lock service to use. Default: the one without a name. */
  readonly locks?: string;
}

/**
 * Calls a method with the shards that this replica owns, and not at all while it owns none. The shards are spread evenly
 * over the replicas, and each is owned by one at a time; when one has to be given away, its signal aborts. Two runs of the
 * method never work on one shard.
 *
 * On scheduled and other methods of providers, above or below other decorators. Its only argument is the list of shards.
 *
 * @throws LockConfigurationError at the definition of the class, when an option is wrong
 *
 * @example
 * @Interval(1_000)
 * @Sharded({ group: 'imports', shards: 16 })
 * async import(shards: readonly Shard[]) {
 *   for (const { index, of, fence, signal } of shards) {}
 * }
 */
export function Sharded(
  options: ShardedOptions,
): <R>(
  target: object,
  property: string | symbol,
  descriptor: TypedPropertyDescriptor<(shards: readonly Shard[]) => R>,
) => void {
  return (target, property, descriptor) => {
    const site = siteOf(target, property);
    const method = guardedMethod(DECORATOR, target, descriptor, site);
    const { locks, ...sharding } = options;
    const { group } = shardSettings(sharding);
    const token = shardServiceToken(locks);
    requestService(target, token);
    const guard: Guard = { kind: 'sharded', property, subject: group, locks, sharding };
    recordGuard(target, guard);

    const wrapper = wrapMethod(method, async (self) => {
      const service = serviceOf(self, token) as ShardService | null | undefined;
      if (!service) throw missing(self, locks, site);
      const schedule = scheduleOfMethod(wrapper, self, property);
      const scheduled = schedule && { site, self, guard: wrapper, schedule };
      const body = async (shards: readonly Shard[]): Promise<unknown> =>
        invoke({ decorator: DECORATOR, site, lazy: 'reject' }, method, self, [shards]);
      return service.run({ site, sharding, guard: wrapper, body, scheduled });
    });
    Object.assign(descriptor, { value: wrapper });
  };
}
