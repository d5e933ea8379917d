import { checkName } from '../nest/tokens/lock.tokens.js';

const JOBS = 'nestjs-interlock.job-service';

/**
 * Returns the injection token of the `JobService` for the lock service `name`. The default one can also be
 * injected by class.
 */
export function jobServiceToken(name?: string): symbol {
  return Symbol.for(name === undefined ? JOBS : `${JOBS}:${checkName(name)}`);
}
