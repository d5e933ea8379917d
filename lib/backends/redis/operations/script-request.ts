import type { RedisScript } from '../scripts/redis-script.js';
import type { WasResent } from '../client/resends.js';
import type { ScriptKeys } from './script-keys.js';

/** A script call on one lock, or on several locks of one slot. */
export interface ScriptRequest<T = unknown> {
  readonly verb: string;
  readonly key: string;
  readonly script: RedisScript;
  readonly keys: ScriptKeys;
  readonly args: readonly string[];
  /** True if it must not wait to share a write. A late renewal, for example, could lose its lock. */
  readonly isUrgent?: boolean;
  readonly parse: (reply: unknown, wasResent: WasResent) => T | Promise<T>;
}
