import { defer, isObservable, tap } from 'rxjs';
import type { WorkObserver } from '../../core/lease/work-observer.js';
import { enclosingScopes } from '../../core/context/context.js';
import { LockError, quote } from '../../common/errors.js';
import { abandonment } from './abandoned-call.js';

/**
 * Runs the pipes and the handler of a request, and reports their Promise to the lock interceptors around them. An
 * interceptor sees only the next interceptor's Observable, which a timeout can end while the handler is still running.
 */
export function trackHandler(method: unknown, run: () => Promise<unknown>): Promise<unknown> {
  const scopes = enclosingScopes().filter(({ handler }) => handler?.method === method);
  if (scopes.length === 0) return run();
  const ended = scopes.find(({ open, handler }) => !open && !handler?.started);
  if (ended && !scopes[0]?.open) {
    const { key } = ended.lease;
    throw new LockError(
      `The request ended and released ${quote(key)} before its handler started, so the handler was not run.`,
      { key },
    );
  }
  const result = run();
  for (const { handler, lease } of scopes) {
    if (!handler) continue;
    const done = (value: unknown): void => {
      handler.running.delete(result);
      handler.returnedObservable = isObservable(value);
    };
    handler.started = true;
    handler.running.add(result);
    lease.observer?.onHandler(result);
    result.then(done, done);
  }
  const observers = scopes.flatMap(({ lease }) => lease.observer ?? []);
  return observers.length === 0 ? result : result.then((value) => reportFailure(value, observers));
}

/** An inner interceptor may replace the error of the handler's Observable, or cancel it and answer by itself. */
function reportFailure(result: unknown, observers: readonly WorkObserver[]): unknown {
  if (!isObservable(result)) return result;
  const fail = (): void => observers.forEach((observer) => observer.onIncomplete());
  return defer(() => {
    let hasValue = false;
    const unsubscribe = (): unknown => hasValue || abandonment.call || fail();
    return result.pipe(tap({ next: () => (hasValue = true), error: fail, unsubscribe }));
  });
}
