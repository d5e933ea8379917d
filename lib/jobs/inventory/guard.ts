/** Typed access to the metadata that this package's decorators record on methods. */
import { guardsOf, type GuardRecord } from '../../nest/discovery/guard-record.js';
import type { JobPolicy } from '../registry/job-definition.js';
import type { ShardOptions } from '../shards/shard-settings.js';

/** The kind of decorator that guards a method. */
export type GuardKind = 'locked' | 'leader-only' | 'once-per-tick' | 'sharded' | 'on-elected' | 'on-deposed';

/** The metadata of one decorator on one method. */
export interface Guard extends GuardRecord {
  readonly kind: GuardKind;
  /** Set by `@Sharded`. */
  readonly sharding?: ShardOptions;
  /** Set by `@OncePerTick`. */
  readonly policy?: JobPolicy;
}

/** Returns all guards of a class, each method's from the bottom up. */
export function guardsIn(prototype: object): readonly Guard[] {
  return guardsOf(prototype) as readonly Guard[];
}
