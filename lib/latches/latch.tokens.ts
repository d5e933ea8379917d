import { checkName } from '../nest/tokens/lock.tokens.js';

function tokenOf(service: string, name: string | undefined): symbol {
  const token = `nestjs-interlock.${service}`;
  return Symbol.for(name === undefined ? token : `${token}:${checkName(name)}`);
}

/**
 * Returns the injection token of the `LatchService` for the lock service `name`. The unnamed one can also be
 * injected by class.
 */
export function latchServiceToken(name?: string): symbol {
  return tokenOf('latches', name);
}

/** Like {@link latchServiceToken}, for `BarrierService`. */
export function barrierServiceToken(name?: string): symbol {
  return tokenOf('barriers', name);
}

/** Like {@link latchServiceToken}, for `CounterService`. */
export function counterServiceToken(name?: string): symbol {
  return tokenOf('counters', name);
}
