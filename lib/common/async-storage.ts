/**
 * Creates the package's AsyncLocalStorage instances once per process. Jest loads the package with new globals for each
 * test file, and before Node.js 24 every instance that was ever used slows down all promises. The instances are
 * therefore kept under symbols of their class, which all test files share.
 */
import { AsyncLocalStorage } from 'node:async_hooks';

/** The storage of that name, shared by all loaded copies of this package. Older releases look it up as a global. */
export function sharedStorage<T>(name: string): AsyncLocalStorage<T> {
  const key = Symbol.for(`nestjs-interlock.${name}`);
  const existing = Reflect.get(globalThis, key) as AsyncLocalStorage<T> | undefined;
  if (existing) return existing;
  const storage = storageOfProcess<T>(key);
  // After each file, Jest empties the objects that are values of globals, but not the results of getters.
  Reflect.defineProperty(globalThis, key, { get: () => storage, configurable: true });
  return storage;
}

/** A storage for this copy of the package alone. Call once per name, when the module loads. */
export function privateStorage<T>(name: string): AsyncLocalStorage<T> {
  const counter = Symbol.for(`nestjs-interlock.${name}.copies`);
  const copy = Number(Reflect.get(globalThis, counter) ?? 0) + 1;
  Reflect.set(globalThis, counter, copy);
  return storageOfProcess(Symbol.for(`nestjs-interlock.${name}.${copy}`));
}

function storageOfProcess<T>(key: symbol): AsyncLocalStorage<T> {
  const storage =
    (Reflect.get(AsyncLocalStorage, key) as AsyncLocalStorage<T> | undefined) ?? new AsyncLocalStorage<T>();
  Reflect.defineProperty(AsyncLocalStorage, key, { value: storage, configurable: true });
  return storage;
}
