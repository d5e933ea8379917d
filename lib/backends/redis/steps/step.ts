import type { RedisScript } from '../scripts/redis-script.js';
import type { Repeated } from '../client/resends.js';
import type { StepKeys } from './step-keys.js';

/** One step on one lock, or on several of one slot. */
export interface Step<T = unknown> {
  readonly verb: string;
  readonly key: string;
  readonly script: RedisScript;
  readonly keys: StepKeys;
  readonly given: readonly string[];
  /** What the reply means. */
  readonly read: (reply: unknown, repeated: Repeated) => T | Promise<T>;
  /** Whoever is told of it by the script is told before we are answered, where the client can be made to. */
  readonly othersFirst?: boolean;
}
