import { checkName } from '../nest/tokens/lock.tokens.js';

const SIGNALS = 'nestjs-interlock.signals';

/**
 * Returns the injection token of the `SignalService` for the lock service `name`. The unnamed one can also be
 * injected by class.
 */
export function signalServiceToken(name?: string): symbol {
  return Symbol.for(name === undefined ? SIGNALS : `${SIGNALS}:${checkName(name)}`);
}
