/** Gives decorated instances their services through hidden property injection. */
import { Inject, Optional } from '@nestjs/common';
import { LockConfigurationError } from '../../common/errors/errors.js';
import { assertSingleVersion } from '../../common/loaded-copies.js';
import { isAutomaticMock } from '../../runtime/test-doubles.js';
import { jobRuntimeToken, lockServiceToken } from './lock.tokens.js';

/** A decorated instance, which stores each injected service under its token. */
type InjectionTarget = { [token: symbol]: unknown };

/** A service's optional callback for each instance that it is injected into. */
export const ON_INJECTED: unique symbol = Symbol.for('nestjs-interlock.welcome');

/** Injects a lock service and its job runtime into every instance of the class. */
export function injectLockService(prototype: object, name: string | undefined): void {
  injectService(prototype, lockServiceToken(name));
  injectService(prototype, jobRuntimeToken(name));
}

/** Injects a service into every instance of the class, in any scope. Idempotent. */
export function injectService(prototype: object, token: symbol): void {
  if (Object.hasOwn(prototype, token)) return;
  Object.defineProperty(prototype, token, {
    configurable: true,
    get: () => undefined,
    // Nest's plain assignment would create an enumerable property, visible when instances are printed or compared
    set(this: object, service: unknown) {
      // The module may be that of a version which does not check.
      assertSingleVersion();
      setService(this, token, service);
      if (!service || isAutomaticMock(service)) return;
      (service as { [ON_INJECTED]?: (instance: object) => void })[ON_INJECTED]?.(this);
    },
  });
  Inject(token)(prototype, token);
  Optional()(prototype, token);
}

export function setService(instance: object, token: symbol, service: unknown): void {
  // writable, because Nest 11 assigns again for each subclass with its own locks, and on each new resolution
  Object.defineProperty(instance, token, { value: service, configurable: true, writable: true });
}

/** Returns the injected service, or undefined. */
export function serviceOf(instance: unknown, token: symbol): unknown {
  return typeof instance === 'object' && instance !== null ? (instance as InjectionTarget)[token] : undefined;
}

/** Explains why an instance has no injected service. */
export function missingServiceError(
  instance: unknown,
  name: string | undefined,
  site: string,
): LockConfigurationError {
  if (typeof instance !== 'object' || instance === null) {
    return new LockConfigurationError(
      `${site} is guarded by a lock, but was called without its instance as "this", so there is no lock service. Call it as a method, or bind it. Nothing has run.`,
    );
  }
  const module = name === undefined ? 'LockModule.forRoot()' : `LockModule.forRoot({ name: '${name}' })`;
  return new LockConfigurationError(
    `${site} is guarded by a lock, but no lock service was injected into this instance. Possible causes: no module imports ${module}; the instance was created with "new" or by a request-scoped factory; its constructor calls the method; or it comes from a factory or is a dependency of LockModule.forRootAsync, and the application is not running. Import the module, let Nest create the instance and call the method after initialization; in unit tests use LockTestingModule or provideLocks() from nestjs-interlock/testing, or call its passThroughByDefault() in a setup file. Nothing has run.`,
  );
}

/** @param type the class that the provider should have */
export function mockedServiceError(token: symbol, type: string, site: string): LockConfigurationError {
  return new LockConfigurationError(
    `${site} is guarded by a lock, but the provider ${String(token)} is not a ${type}. In tests, use LockTestingModule from nestjs-interlock/testing, or call its passThroughByDefault() in a setup file. Nothing has run.`,
  );
}
