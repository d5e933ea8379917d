/** Rejects combinations and orders of decorators that would lose ticks. */
import { LockConfigurationError } from '../../common/errors/errors.js';
import { resolveLockOptions } from '../../core/input/options.js';
import { guardsIn, type Guard } from './guard.js';
import { scheduleOf } from '../../nest/internals/schedule.js';

/** Longer than any `minHold`, which the ttl has to cover. */
const ANY_TTL_MS = 86_400_000;

const ORDER = 'The order is, from top to bottom: @LeaderOnly, @OncePerTick, @Locked.';
const ALONE = 'Remove the other decorator: @Sharded already assigns each shard to one instance.';

/** @throws LockConfigurationError if the decorators of a scheduled method would lose ticks */
export function checkGuardOrder({ name, prototype }: { name: string; prototype: object }): void {
  const guards = guardsIn(prototype);
  guards.forEach((lower, index) => {
    const { property } = lower;
    if (!scheduleOf(Reflect.get(prototype, property))) return;
    // guards are listed from the bottom up
    for (const upper of guards.slice(index + 1)) {
      const why = upper.property === property ? lossOf(upper, lower) : undefined;
      if (why === undefined) continue;
      throw new LockConfigurationError(`The decorators of ${name}.${String(property)} lose ticks: ${why}`);
    }
  });
}

/** Returns the cause and remedy if the pair loses ticks. */
function lossOf(upper: Guard, lower: Guard): string | undefined {
  switch (`${upper.kind} above ${lower.kind}`) {
    case 'once-per-tick above leader-only':
      return `a follower may claim a tick and then skip it. ${ORDER}`;
    case 'locked above leader-only':
      if (!blocksLeader(upper)) return undefined;
      return `a follower may hold the key when the leader needs it. ${ORDER}`;
    case 'locked above once-per-tick':
      if (
        resolveLockOptions(upper.lock, { ttlMs: ANY_TTL_MS, waitMs: Infinity, localHandoffMs: 0 }).waitMs ===
        0
      )
        return undefined;
      return `the tick is determined only after waiting for the key, when a later tick may be due. ${ORDER}`;
    case 'sharded above leader-only':
    case 'leader-only above sharded':
      return `only the leader works, and only on its own shards. ${ALONE}`;
    case 'sharded above once-per-tick':
    case 'once-per-tick above sharded':
      return `only the instance that claims a tick works, and only on its own shards. ${ALONE}`;
    default:
      return undefined;
  }
}

/** Followers hold the key briefly, which a waiting leader tolerates, or for `minHold`, which it may not. */
function blocksLeader({ lock }: Guard): boolean {
  const { mode, waitMs, minHoldMs } = resolveLockOptions(lock, {
    ttlMs: ANY_TTL_MS,
    waitMs: 0,
    localHandoffMs: 0,
  });
  return mode !== 'shared' && (waitMs === 0 || minHoldMs > 0);
}
