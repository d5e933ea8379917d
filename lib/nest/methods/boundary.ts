/** Makes jobs, leader methods and hooks a boundary of `holdUntil: 'request'`. */
import { defer, finalize, Observable } from 'rxjs';
import { findRunningScope, RequestScope } from '../../core/boundaries/request-scope.js';

/**
 * Takes effect only while no enclosing scope is open, because the caller of a decorated method may commit after it has
 * returned. Work that outlives its caller's request thus still has a boundary.
 */
class FallbackScope extends RequestScope {
  override get isOpen(): boolean {
    for (let { outer } = this; outer; outer = outer.outer) if (outer.isOpen && !outer.isStream) return false;
    return super.isOpen;
  }
}

/** Runs the body inside the caller's boundary or, without one, as its own. */
export function runAsBoundary<T>(body: () => Promise<T> | T): Promise<T> {
  return new FallbackScope(findRunningScope()).run(body);
}

/** Like {@link runAsBoundary}, for each subscription. */
export function observeAsBoundary<T>(create: () => Observable<T>): Observable<T> {
  return new Observable((subscriber) => {
    const scope = new FallbackScope(findRunningScope());
    const source = defer(create).pipe(finalize(() => void scope.end()));
    return scope.enter(() => source.subscribe(subscriber));
  });
}
