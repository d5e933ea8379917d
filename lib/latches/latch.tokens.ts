import { serviceToken } from '../nest/tokens/lock.tokens.js';

/**
 * Returns the injection token of the `LatchService` for the lock service `name`. The unnamed one can also be
 * injected by class.
 */
export function latchServiceToken(name?: string): symbol {
  return serviceToken('latches', name);
}

/** Like {@link latchServiceToken}, for `BarrierService`. */
export function barrierServiceToken(name?: string): symbol {
  return serviceToken('barriers', name);
}

/** Like {@link latchServiceToken}, for `CounterService`. */
export function counterServiceToken(name?: string): symbol {
  return serviceToken('counters', name);
}
