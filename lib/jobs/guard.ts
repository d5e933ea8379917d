import { guardsOf, type GuardRecord } from '../nest/discovery/guard-record.js';
import type { JobPolicy } from './known-job.js';
import type { ShardOptions } from './shard-settings.js';

/** The kind of decorator that guards a method. */
export type GuardKind = 'locked' | 'leader-only' | 'once-per-tick' | 'sharded' | 'on-elected' | 'on-deposed';

/** What any decorator of this package leaves on a method. */
export interface Guard extends GuardRecord {
  readonly kind: GuardKind;
  /** The shards that it works on, where there are any. */
  readonly sharding?: ShardOptions;
  /** What follows from its record. */
  readonly policy?: JobPolicy;
}

/** All guards of a class, the lowest of a method first. */
export function guardsIn(prototype: object): readonly Guard[] {
  return guardsOf(prototype) as readonly Guard[];
}
