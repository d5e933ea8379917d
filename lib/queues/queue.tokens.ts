import { checkName } from '../nest/tokens/lock.tokens.js';

const QUEUES = 'nestjs-interlock.queues';

/**
 * Returns the injection token of the `QueueService` for the lock service `name`. The unnamed one can also be
 * injected by class.
 */
export function queueServiceToken(name?: string): symbol {
  return Symbol.for(name === undefined ? QUEUES : `${QUEUES}:${checkName(name)}`);
}
