import { executionAsyncResource, type AsyncLocalStorage } from 'node:async_hooks';

/** The stores entered in this tick, with the place and the store that each replaced. */
const entered = new Map<
  unknown,
  { readonly resource: object; readonly slot: symbol; readonly previous: unknown }
>();

/**
 * Like `enterWith`. Before Node.js 24, that writes to the running async resource, so an interval, a socket or the parser
 * of a keep-alive connection would pass the store to all its later callbacks. The resource is therefore restored once
 * the running code has returned.
 */
export function enterStore<T>(storage: AsyncLocalStorage<T>, store: T): void {
  const slot: unknown = Reflect.get(storage, 'kResourceStore');
  if (typeof slot === 'symbol') {
    if (entered.size === 0) void Promise.resolve().then(restoreResources);
    entered.set(store, { resource: executionAsyncResource(), slot, previous: storage.getStore() });
  }
  storage.enterWith(store);
}

function restoreResources(): void {
  for (const [store, { resource, slot, previous }] of [...entered].reverse())
    if (Reflect.get(resource, slot) === store) Reflect.set(resource, slot, previous);
  entered.clear();
}
