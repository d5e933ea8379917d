import type { RedisScript } from '../scripts/redis-script.js';
import type { Repeated } from '../client/resends.js';
import type { StepKeys } from './step-keys.js';

/** Arguments that one step after another ends with, and how the protocol has them. */
export interface StepTerms {
  readonly values: readonly string[];
  readonly text: string;
}

export const NO_TERMS: StepTerms = { values: [], text: '' };

/** One step on one lock, or on several of one slot. */
export interface Step<T = unknown> {
  readonly verb: string;
  readonly key: string;
  readonly script: RedisScript;
  readonly keys: StepKeys;
  readonly given: readonly string[];
  /** Behind what is given. */
  readonly terms?: StepTerms;
  /** What the reply means. */
  readonly read: (reply: unknown, repeated: Repeated) => T | Promise<T>;
  /** Whoever is told of it by the script is told before we are answered, where the client can be made to. */
  readonly othersFirst?: boolean;
}

/** All that follows the number of its keys. */
export function argumentsOf({ keys, given, terms = NO_TERMS }: Step): string[] {
  return [...keys.names, ...given, ...terms.values];
}
