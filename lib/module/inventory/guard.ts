import type { OncePerTickGuard } from '../../jobs/once-per-tick.decorator.js';
import { guardsOf, type GuardRecord } from '../../nest/discovery/guard-record.js';
import type { ShardedGuard } from '../../sharding/sharded.decorator.js';

/** The metadata of any decorator on one method. */
export type Guard = GuardRecord & Partial<ShardedGuard & OncePerTickGuard>;

/** Returns all guards of a class, each method's from the bottom up. */
export const guardsIn: (prototype: object) => readonly Guard[] = guardsOf;

/** Election listeners and `@OncePerKey` leave no job records. */
export function admitsRuns(kind: Guard['kind']): boolean {
  return kind !== 'once-per-key' && !kind.startsWith('on-');
}
