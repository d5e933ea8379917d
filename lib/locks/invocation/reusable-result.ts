/** Recognizes the Observables that can serve a late subscriber without another call of their method. */
import { EMPTY, from, of, type Observable } from 'rxjs';

/** RxJS 7 gives these Observables no mark, but creates each kind from one function. */
const RESULT_PRODUCERS = [from(Promise.resolve()), of(0), EMPTY].map(producerOf).filter(Boolean);

/** The results of inner guards that wrap a reusable Observable. */
export const reusableWrappers = new WeakSet<Observable<unknown>>();

/**
 * Whether the method has returned `from(promise)`, `of()` or `EMPTY` without operators. Its work has then started under
 * the first lock. Any other Observable may act on a check that the next holder outdates.
 *
 * @param returned the method's return value, before it was awaited
 */
export function isReusable(result: Observable<unknown>, returned: unknown): boolean {
  return (
    reusableWrappers.has(result) || (result === returned && RESULT_PRODUCERS.includes(producerOf(result)))
  );
}

function producerOf(observable: Observable<unknown>): string | undefined {
  const producer: unknown = Reflect.get(observable, '_subscribe');
  return typeof producer === 'function' ? String(producer) : undefined;
}
