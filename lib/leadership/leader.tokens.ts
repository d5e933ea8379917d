import { checkName } from '../nest/tokens/lock.tokens.js';

const LEADERS = 'nestjs-interlock.leaders';

/**
 * Returns the injection token of the `LeaderService` for the lock service `name`. The default one can also be
 * injected by class.
 */
export function leaderServiceToken(name?: string): symbol {
  return Symbol.for(name === undefined ? LEADERS : `${LEADERS}:${checkName(name)}`);
}
