/** Supports methods that return an Observable when the compiler emits no return type metadata. */
import { concatAll, defer, isObservable, Observable, of } from 'rxjs';

/** RxJS's interop key. */
const OBSERVABLE = (Reflect.get(Symbol, 'observable') ?? '@@observable') as PropertyKey;

/** Whether the declared return type is Observable; undefined without metadata, as with esbuild (tsx, vitest). */
export function returnsObservable(
  method: object,
  target: object,
  property: string | symbol,
): boolean | undefined {
  if (Reflect.getMetadata('design:returntype', target, property) === Observable) return true;
  const isKnown =
    Reflect.hasMetadata('design:type', target, property) ||
    Object.prototype.toString.call(method) === '[object AsyncFunction]';
  return isKnown ? false : undefined;
}

/** A Promise that can also be used as an Observable. */
class LateObservable extends Promise<unknown> {
  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  subscribe(...args: readonly unknown[]): unknown {
    const values: { subscribe(...args: readonly unknown[]): unknown } = this.observe();
    return values.subscribe(...args);
  }

  pipe(...operators: readonly unknown[]): unknown {
    const values: { pipe(...operators: readonly unknown[]): unknown } = this.observe();
    return values.pipe(...operators);
  }

  observe(): Observable<unknown> {
    // the error belongs to the subscriber, which may subscribe later
    this.catch(() => undefined);
    return defer(() => this.then((result) => (isObservable(result) ? result : of(result)))).pipe(concatAll());
  }
}

Reflect.defineProperty(LateObservable.prototype, OBSERVABLE, { value: LateObservable.prototype.observe });

/** The same result, for callers who may expect an Observable. */
export function lateObservable(result: Promise<unknown>): Promise<unknown> {
  return new LateObservable((resolve) => resolve(result));
}
