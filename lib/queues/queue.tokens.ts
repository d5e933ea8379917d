import { serviceToken } from '../nest/tokens/lock.tokens.js';

/**
 * Returns the injection token of the `QueueService` for the lock service `name`. The unnamed one can also be
 * injected by class.
 */
export function queueServiceToken(name?: string): symbol {
  return serviceToken('queues', name);
}
