import { LockConfigurationError, show } from '../../common/errors.js';

const DEFAULT = 'nestjs-interlock.locks';

/**
 * Returns the injection token of the lock service `name`, or of the default one, which can also be injected
 * as `LockService`. Use it in factories and test overrides; classes use {@link InjectLocks}.
 *
 * @example
 * { provide: Billing, inject: [lockServiceToken('billing')], useFactory: (locks: LockService) => new Billing(locks) }
 */
export function lockServiceToken(name?: string): symbol {
  // Symbol.for: this package may be loaded twice, as ES module and as CommonJS
  return Symbol.for(name === undefined ? DEFAULT : `${DEFAULT}:${checkName(name)}`);
}

/** Whether it is one that {@link lockServiceToken} makes. */
export function isLockServiceToken(token: unknown): token is symbol {
  const name = typeof token === 'symbol' ? Symbol.keyFor(token) : undefined;
  return name === DEFAULT || name?.startsWith(`${DEFAULT}:`) === true;
}

/** @throws LockConfigurationError when it cannot name a lock service */
export function checkName(name: unknown): string {
  if (typeof name === 'string' && /^[\w.-]{1,64}$/.test(name)) return name;
  throw new LockConfigurationError(
    `The name of a lock service is ${show(name)}; expected 1 to 64 letters, digits or any of _ . -, or no name for the default service.`,
  );
}
