import { serviceToken } from '../nest/tokens/lock.tokens.js';

/**
 * Returns the injection token of the `LeaderService` for the lock service `name`. The default one can also be
 * injected by class.
 */
export function leaderServiceToken(name?: string): symbol {
  return serviceToken('leaders', name);
}
