import { serviceToken } from '../nest/tokens/lock.tokens.js';

/**
 * Returns the injection token of the `SignalService` for the lock service `name`. The unnamed one can also be
 * injected by class.
 */
export function signalServiceToken(name?: string): symbol {
  return serviceToken('signals', name);
}
