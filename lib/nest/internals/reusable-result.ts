/** Recognizes the Observables that can serve a late subscriber without another call of their method. */
import { EMPTY, from, of, type Observable } from 'rxjs';
import type { WatchedCall } from './rxjs-inputs.js';

/** RxJS 7 gives these Observables no mark, but creates each kind from one function. */
const VALUE_PRODUCERS = [of(0), EMPTY].map(producerOf);
const THENABLE_PRODUCER = producerOf(from(Promise.resolve()));

/** The results of inner guards that wrap a reusable Observable. */
export const reusableWrappers = new WeakSet<Observable<unknown>>();

/**
 * Whether the method has returned `from(promise)`, `of()` or `EMPTY` without operators. Its work has then started under
 * the first lock. Any other Observable, including that of a lazy query, may act on a check that the next holder outdates.
 */
export function isReusable(
  result: Observable<unknown>,
  { returned, passedOnlyPromises }: WatchedCall,
): boolean {
  if (reusableWrappers.has(result)) return true;
  const producer = producerOf(result);
  if (result !== returned || producer === undefined) return false;
  return VALUE_PRODUCERS.includes(producer) || (producer === THENABLE_PRODUCER && passedOnlyPromises);
}

function producerOf(observable: Observable<unknown>): string | undefined {
  const producer: unknown = Reflect.get(observable, '_subscribe');
  return typeof producer === 'function' ? String(producer) : undefined;
}
