/** `@Sharded`: calls a method with the shards that this instance owns. */
import { recordGuard, type GuardRecord } from '../nest/discovery/guard-record.js';
import { coerceOptions } from '../common/input/option-values.js';
import { scheduleOfMethod } from '../nest/internals/schedule.js';
import { shardSettings, type ShardOptions } from './shard-settings.js';
import type { Shard } from './shard.js';
import type { ShardService } from './shard.service.js';
import { guardedMethod } from '../nest/methods/guarded-method.js';
import { handledIfRefused } from '../nest/methods/manual-call.js';
import { wrapMethod } from '../nest/methods/method-wrapper.js';
import { withFallback } from '../nest/tokens/service-fallback.js';
import {
  missingServiceError,
  mockedServiceError,
  injectService,
  serviceOf,
} from '../nest/tokens/service-property.js';
import { methodLabel } from '../nest/discovery/method-label.js';
import { invoke } from '../nest/methods/invoke.js';
import { timeLimitTest } from '../nest/methods/time-limit.js';
import { shardServiceToken } from './shard.tokens.js';
import { isAutomaticMock } from '../runtime/test-doubles.js';

const DECORATOR = "@Sharded({ group: 'imports', shards: 16 })";

/** The options of `@Sharded`. */
export interface ShardedOptions extends ShardOptions {
  /** The `name` of the lock service to use. Default: the unnamed service. */
  readonly locks?: string;
}

/** The metadata of `@Sharded`. */
export interface ShardedGuard extends GuardRecord {
  readonly sharding: ShardOptions;
}

/**
 * Calls a method with this instance's shards as its only argument, and skips it while there are none. Shards
 * are distributed evenly, with one owner at a time; a shard's signal aborts when it is reassigned. Two runs
 * of the method never work on the same shard.
 *
 * Works on any provider method, scheduled or not, above or below other decorators.
 *
 * >```ts
 * >@Interval(1_000)
 * >@Sharded({ group: 'imports', shards: 16 })
 * >async import(shards: readonly Shard[]) {
 * >   for (const { index, of, fence, signal } of shards) {}
 * >}
 * >```
 *
 * @throws LockConfigurationError at class definition, if an option is invalid
 */
export function Sharded(
  options: ShardedOptions,
): <R>(
  target: object,
  property: string | symbol,
  descriptor: TypedPropertyDescriptor<(shards: readonly Shard[]) => R>,
) => void {
  return (target, property, descriptor) => {
    const site = methodLabel(target, property);
    const method = guardedMethod(DECORATOR, target, property, descriptor, site);
    const { locks, ...sharding } = coerceOptions(options);
    const { group } = shardSettings(sharding);
    const token = shardServiceToken(locks);
    injectService(target, token);
    const guard: ShardedGuard = { kind: 'sharded', property, subject: group, locks, sharding };
    recordGuard(target, guard);

    const run = async (self: object): Promise<unknown> => {
      const service = withFallback('shards', serviceOf(self, token), self) as ShardService | null | undefined;
      if (!service) throw missingServiceError(self, locks, site);
      if (!service.run || isAutomaticMock(service)) throw mockedServiceError(token, 'ShardService', site);
      const schedule = scheduleOfMethod(wrapper, self, property);
      const scheduled = schedule && { site, self, property, guard: wrapper, schedule };
      const body = async (shards: readonly Shard[]): Promise<unknown> =>
        invoke({ decorator: DECORATOR, site, lazy: 'reject' }, method, self, [shards]);
      const hasTimeLimit = timeLimitTest(self, property);
      return service.run({ site, sharding, guard: wrapper, body, scheduled, hasTimeLimit });
    };
    const wrapper = wrapMethod(method, property, (self) => handledIfRefused(run(self)));
    Object.assign(descriptor, { value: wrapper });
  };
}
