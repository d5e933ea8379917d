import { Inject, Optional } from '@nestjs/common';
import { LockConfigurationError } from '../../common/errors.js';
import { RUNNER, type GuardRunner, type Guarding } from '../invocation/guard-runner.js';
import { lockServiceToken } from './lock.tokens.js';

/** What is injected into the properties of a class, by its name in Nest. */
const PROPERTIES = 'self:properties_metadata';

/** The property of decorated instances by which Nest hands them their lock service; the token is its key too. */
type Bearer = { [token: symbol]: unknown };

/** Where a service wants to hear of the instances that it is handed to. */
export const WELCOME: unique symbol = Symbol.for('nestjs-interlock.welcome');

/** Asks Nest to hand a lock service to every instance of the class. */
export function requestLocks(prototype: object, name: string | undefined): void {
  requestService(prototype, lockServiceToken(name));
}

/** Asks Nest to hand a service to every instance of the class, however it is scoped; once a class and service. */
export function requestService(prototype: object, token: symbol): void {
  if (Object.hasOwn(prototype, token)) return;
  Object.defineProperty(prototype, token, {
    configurable: true,
    get: () => undefined,
    // Nest assigns; a plain property would be in the way of everybody who prints or compares instances
    set(this: object, service: unknown) {
      setService(this, token, service);
      (service as { [WELCOME]?: (instance: object) => void } | undefined)?.[WELCOME]?.(this);
    },
  });
  Inject(token)(prototype, token);
  Optional()(prototype, token);
}

/**
 * Takes such requests back from a class that a service needs before there is one, and from those that this class takes in
 * turn: Nest 11 would wait for ever. `LockInventory` hands them the services later.
 */
export function withdrawRequests(
  type: unknown,
  tokens: readonly symbol[],
  seen: Set<unknown> = new Set(),
): void {
  if (typeof type !== 'function' || seen.has(type)) return;
  seen.add(type);
  const known = metadataOf<{ readonly key: unknown; readonly type: unknown }>(PROPERTIES, type);
  const properties = known.filter(({ key }) => !tokens.some((token) => token === key));
  if (properties.length < known.length) Reflect.defineMetadata(PROPERTIES, properties, type);
  const needed = [...metadataOf('design:paramtypes', type), ...properties.map((property) => property.type)];
  for (const other of needed) withdrawRequests(other, tokens, seen);
}

function metadataOf<T>(key: string, type: object): readonly T[] {
  return (Reflect.getMetadata(key, type) as readonly T[] | undefined) ?? [];
}

export function setService(instance: object, token: symbol, service: unknown): void {
  // writable: Nest 11 assigns once more for each subclass with locks of its own, and to what it resolves anew
  Object.defineProperty(instance, token, { value: service, configurable: true, writable: true });
}

/** The service that has reached an instance; undefined when none has. */
export function serviceOf(instance: unknown, token: symbol): unknown {
  return typeof instance === 'object' && instance !== null ? (instance as Bearer)[token] : undefined;
}

/**
 * The runner of the lock service that has reached an instance.
 *
 * @throws LockConfigurationError that says why there is none: nothing guarded may run then
 */
export function runnerFor(instance: unknown, name: string | undefined, site: string): GuardRunner {
  const token = lockServiceToken(name);
  const service = serviceOf(instance, token);
  if (service === undefined || service === null) throw missing(instance, name, site);
  const runner = (service as Partial<Guarding>)[RUNNER];
  if (runner) return runner;
  throw new LockConfigurationError(
    `${site} is guarded by a lock, but the provider ${String(token)} is not a LockService. In tests, use LockTestingModule from nestjs-interlock/testing. Nothing has run.`,
  );
}

/** Why no service has reached an instance. */
export function missing(instance: unknown, name: string | undefined, site: string): LockConfigurationError {
  if (typeof instance !== 'object' || instance === null) {
    return new LockConfigurationError(
      `${site} is guarded by a lock, but was called without its instance as "this", so there is no lock service. Call it as a method, or bind it. Nothing has run.`,
    );
  }
  const module = name === undefined ? 'LockModule.forRoot()' : `LockModule.forRoot({ name: '${name}' })`;
  return new LockConfigurationError(
    `${site} is guarded by a lock, but no lock service was injected into this instance. Possible causes: no module imports ${module}; the instance was created with "new" or by a request-scoped factory; its constructor calls the method; or it comes from a factory or is a dependency of LockModule.forRootAsync, and the application is not running. Import the module, let Nest create the instance and call the method after initialization; in unit tests use provideLocks() from nestjs-interlock/testing. Nothing has run.`,
  );
}
