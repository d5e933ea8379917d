import { ownStorages } from './async-storage.js';
import { RootContext } from './root-context.js';

/**
 * The application's `AsyncLocalStorage` stores, such as its tenant, as they are when this object is created. It does not
 * capture this package's own stores, so code that runs later inherits no lock, request or transaction from here.
 */
export class ApplicationStores {
  /** Confines `enterWith` to one call of `run`. */
  private readonly captured = new RootContext();

  run<T>(fn: () => T): T {
    const own = [...ownStorages].map((storage) => ({ storage, store: storage.getStore() }));
    return this.captured.run(() => {
      for (const { storage, store } of own) if (storage.getStore() !== store) storage.enterWith(store);
      return fn();
    });
  }
}
