/** Supports methods that return an Observable without declaring it in their metadata. */
import { concatAll, defer, isObservable, Observable, of } from 'rxjs';

/** RxJS's interop key. */
const OBSERVABLE = (Reflect.get(Symbol, 'observable') ?? '@@observable') as PropertyKey;

/**
 * Whether the method returns an Observable; undefined unless it is async or declares a Promise or an Observable. The
 * metadata of an inferred type says nothing, and esbuild (tsx, Vitest) emits none.
 */
export function returnsObservable(
  method: object,
  target: object,
  property: string | symbol,
): boolean | undefined {
  const type: unknown = Reflect.getMetadata('design:returntype', target, property);
  if (type === Observable) return true;
  const isKnown = type === Promise || Object.prototype.toString.call(method) === '[object AsyncFunction]';
  return isKnown ? false : undefined;
}

function observe(this: Promise<unknown>): Observable<unknown> {
  // the error belongs to the subscriber, which may subscribe later
  this.catch(() => undefined);
  return defer(() => this.then((result) => (isObservable(result) ? result : of(result)))).pipe(concatAll());
}

function forwarding(name: 'subscribe' | 'pipe'): PropertyDescriptor {
  function value(this: Promise<unknown>, ...args: readonly unknown[]): unknown {
    const values: Record<typeof name, (...args: never[]) => unknown> = observe.call(this);
    return values[name](...(args as never[]));
  }
  return { value, configurable: true, writable: true };
}

const OBSERVABLE_MEMBERS: PropertyDescriptorMap = {
  subscribe: forwarding('subscribe'),
  pipe: forwarding('pipe'),
  [OBSERVABLE]: { value: observe, configurable: true, writable: true },
};

/**
 * Lets callers use the Promise of a call as an Observable too. It remains a plain Promise: awaiting a subclass takes more
 * microtasks, during which a hot Observable could emit.
 */
export function lateObservable(result: Promise<unknown>): Promise<unknown> {
  return Object.defineProperties(result, OBSERVABLE_MEMBERS);
}
