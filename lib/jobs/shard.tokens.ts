import { checkName } from '../nest/tokens/lock.tokens.js';

const SHARDS = 'nestjs-interlock.shards';

/**
 * Returns the injection token of the `ShardService` for the lock service `name`. The default one can also be
 * injected by class.
 */
export function shardServiceToken(name?: string): symbol {
  return Symbol.for(name === undefined ? SHARDS : `${SHARDS}:${checkName(name)}`);
}
