/** Wraps methods transparently for other decorators. */
import { runStorage } from './run-storage.js';

export type Method = (this: object, ...args: unknown[]) => unknown;

const SHARED = Symbol.for('nestjs-interlock.originals');
const shared = globalThis as { [SHARED]?: WeakMap<object, Method> };
/** Maps wrappers to wrapped methods. Shared by all loaded copies of this package. */
const originals = (shared[SHARED] ??= new WeakMap());

export type CallListener = (...args: unknown[]) => void;

type Around = (self: object, args: unknown[]) => unknown;

/** Wraps a method for a decorator, and reports its calls to the job run around them. */
export function wrapMethod(method: Method, property: string | symbol, around: Around): Method {
  const wrapper = wrapTransparently(method, (self, args) => {
    const onResult = runStorage.getStore()?.onGuardedCall?.(self, wrapper, property);
    const result = around(self, args);
    onResult?.(result);
    return result;
  });
  return wrapper;
}

/** The wrapper keeps the method's name, length, metadata and source text, so decorator order does not matter. */
export function wrapTransparently(method: Method, around: Around): Method {
  const wrapper: Method = new Proxy(method, {
    apply: (_target, self: object, args: unknown[]) => around(self, args),
    // Other decorators read parameter names from the source, which a Proxy hides.
    get: (target, key, receiver): unknown =>
      key === 'toString' ? () => target.toString() : Reflect.get(target, key, receiver),
  });
  // metadata is keyed by identity, which a proxy does not share
  for (const key of Reflect.getOwnMetadataKeys(method) as unknown[]) {
    Reflect.defineMetadata(key, Reflect.getOwnMetadata(key, method), wrapper);
  }
  originals.set(wrapper, method);
  return wrapper;
}

/** Removes all of this package's wrappers. */
export function originalOf(method: Method): Method {
  let original = method;
  for (let below = originals.get(original); below; below = originals.get(original)) original = below;
  return original;
}

/** Reports each call of a short-lived object's method. Ignores a method that is missing. */
export function watchCalls(
  target: object,
  when: 'before' | 'after',
  name: string,
  listener: CallListener,
): void {
  const method: unknown = Reflect.get(target, name);
  if (typeof method !== 'function') return;
  const value = reportingCalls(method as Method, when, listener);
  Reflect.defineProperty(target, name, { value, writable: true, configurable: true });
}

/** Returns a wrapper that reports each call of a method, before it or once it has returned. */
export function reportingCalls(method: Method, when: 'before' | 'after', listener: CallListener): Method {
  return new Proxy(method, {
    apply: (original, self, args: unknown[]) => {
      if (when === 'before') listener(...args);
      const result: unknown = Reflect.apply(original, self, args);
      if (when === 'after') listener(...args);
      return result;
    },
  });
}
