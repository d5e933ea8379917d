/** Creates the package's async contexts. Those that its loaded copies share are kept on `globalThis`. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { COPY_NUMBER } from '../loaded-copies.js';

/**
 * An async context that is only entered with `run`. All slots share one storage, because Node.js copies the stores of
 * all storages whenever one is entered.
 */
export interface AsyncSlot<T> {
  getStore(): T | undefined;
  run<R, Args extends unknown[]>(store: T, body: (...args: Args) => R, ...args: Args): R;
}

/** The storages that this copy of the package uses, as opposed to those of the application. */
export const ownStorages = new Set<AsyncLocalStorage<unknown>>();

/** The values of all slots. An array is never changed once it has been entered. */
const slots = sharedStorage<readonly unknown[]>('slots');
/** The keys of the slots, in the order of their values. */
const slotKeys = ofProcess<symbol[]>(keyOf('slot-keys'), () => []);

class Slot<T> implements AsyncSlot<T> {
  private readonly index: number;

  constructor(key: symbol) {
    if (!slotKeys.includes(key)) slotKeys.push(key);
    this.index = slotKeys.indexOf(key);
  }

  getStore(): T | undefined {
    return slots.getStore()?.[this.index] as T | undefined;
  }

  run<R, Args extends unknown[]>(store: T, body: (...args: Args) => R, ...args: Args): R {
    const values = slots.getStore()?.slice() ?? [];
    values[this.index] = store;
    return slots.run(values, body, ...args);
  }
}

/** The slot of that name, shared by all loaded copies of this package. */
export function sharedSlot<T>(name: string): AsyncSlot<T> {
  return new Slot<T>(keyOf(name));
}

/** A slot for this copy of the package alone. Call once per name, when the module loads. */
export function privateSlot<T>(name: string): AsyncSlot<T> {
  return sharedSlot(`${name}#${COPY_NUMBER}`);
}

/** Like {@link sharedSlot}, for a context that needs `enterWith`. */
export function sharedStorage<T>(name: string): AsyncLocalStorage<T> {
  return own(ofProcess(keyOf(name), () => new AsyncLocalStorage<T>()));
}

/** Like {@link privateSlot}, for a context that needs `enterWith`. */
export function privateStorage<T>(): AsyncLocalStorage<T> {
  return own(new AsyncLocalStorage<T>());
}

/**
 * Returns a function that runs code with this package's stores as they are now. It leaves the application's stores
 * alone, so one that the code enters with `enterWith` reaches its caller.
 */
export function captureOwnStores(): (body: () => unknown) => unknown {
  const stores = [...ownStorages].map((storage) => ({ storage, store: storage.getStore() }));
  const entered = stores.filter(({ store }) => store !== undefined);
  return (body) =>
    entered.reduce(
      (inner, { storage, store }) =>
        () =>
          storage.run(store, inner),
      body,
    )();
}

function keyOf(name: string): symbol {
  return Symbol.for(`nestjs-interlock.${name}`);
}

function own<T>(storage: AsyncLocalStorage<T>): AsyncLocalStorage<T> {
  ownStorages.add(storage);
  return storage;
}

function ofProcess<T>(key: symbol, create: () => T): T {
  return ((globalThis as Record<symbol, T | undefined>)[key] ??= create());
}
