import { LockConfigurationError, show } from '../../common/errors/errors.js';

const DEFAULT = 'nestjs-interlock.locks';

/**
 * Returns the injection token of the lock service `name`, or of the default one, which can also be injected
 * as `LockService`. Use it in factories and test overrides; classes use {@link InjectLocks}.
 *
 * @example
 * { provide: Billing, inject: [lockServiceToken('billing')], useFactory: (locks: LockService) => new Billing(locks) }
 */
export function lockServiceToken(name?: string): symbol {
  return serviceToken('locks', name);
}

/** The token of the job runtime, which decorators use as their `JobTracker`. */
export function jobRuntimeToken(name: string | undefined): symbol {
  return serviceToken('job-runtime', name);
}

/** The token of a service that belongs to the lock service `name`. Equal in every loaded copy of this package. */
export function serviceToken(service: string, name: string | undefined): symbol {
  return Symbol.for(`nestjs-interlock.${service}${name === undefined ? '' : `:${checkName(name)}`}`);
}

/** Whether the token comes from {@link lockServiceToken}. */
export function isLockServiceToken(token: unknown): token is symbol {
  const name = typeof token === 'symbol' ? Symbol.keyFor(token) : undefined;
  return name === DEFAULT || name?.startsWith(`${DEFAULT}:`) === true;
}

/** @throws LockConfigurationError if the lock service name is invalid */
export function checkName(name: unknown): string {
  if (typeof name === 'string' && /^[\w.-]{1,64}$/.test(name)) return name;
  throw new LockConfigurationError(
    `The name of a lock service is ${show(name)}; expected 1 to 64 letters, digits or any of _ . -, or no name for the default service.`,
  );
}
