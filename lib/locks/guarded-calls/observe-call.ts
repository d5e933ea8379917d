import { from, isObservable, Observable } from 'rxjs';
import { ApplicationStores } from '../../common/async/application-stores.js';
import { LockError } from '../../common/errors/errors.js';
import { currentScope } from '../../core/context/context.js';
import type { Lease } from '../../core/lease/lease.interface.js';
import { HeldLease } from '../../core/lease/lease.js';
import { endSafely } from '../../nest/methods/teardown-errors.js';
import { runAsHandler } from '../../nest/handlers/handler-call.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { LockSteps } from '../lock-steps.js';
import { outlastInnerTimeout } from './abandoned-work.js';
import { forwardObservable } from './forward-observable.js';
import type { GuardedCall } from './guarded-call.js';

/**
 * Guards a body that returns an Observable. Each subscription acquires the lock and releases it on completion, error
 * or unsubscription, unless `AbandonedWork` keeps it. Unsubscribing also cancels the wait.
 *
 * As without the guard, the body sees the application's stores from where this function is called, and its Observable
 * those of the subscriber. Nest 10 and 11 subscribe outside a store that an outer interceptor has entered.
 *
 * @param isUncancellable whether the work continues after unsubscription, like a Promise; the lock is then held until
 *   the first value
 * @param runUntil runs a call under its lock, and cancels its wait when `end` aborts
 */
export function observeCall(
  context: RuntimeContext,
  { inHoldSpan }: LockSteps,
  call: GuardedCall,
  isUncancellable: boolean,
  runUntil: (end: AbortSignal, call: GuardedCall) => Promise<unknown>,
): Observable<unknown> {
  const callerStores = new ApplicationStores();
  return new Observable((subscriber) => {
    const subscriberStores = new ApplicationStores();
    const unsubscribed = new AbortController();
    const complete = (): void => endSafely(() => subscriber.complete());
    const fail = (error: unknown): void => endSafely(() => subscriber.error(error));
    const relay = (result: unknown, lease?: Lease): Promise<void> | undefined =>
      unsubscribed.signal.aborted
        ? undefined
        : forwardObservable(
            isObservable(result) ? result : from([result]),
            subscriber,
            unsubscribed.signal,
            lease && { context, lease, call, ended },
            lease && isUncancellable,
          );
    const body = async (lease: Lease): Promise<void> => {
      const observer = lease instanceof HeldLease ? lease.observer : undefined;
      if (subscriber.closed) return observer?.onIncomplete();
      const running = new Set<Promise<unknown>>();
      const scope = currentScope();
      if (scope && call.handler) {
        const follow = (source: Observable<unknown>): Observable<unknown> =>
          outlastInnerTimeout(source, { context, lease, call });
        scope.handler = { method: call.handler, calls: 0, running, follow };
      }
      try {
        // Nest subscribes outside the handler's async context, in which a further decorator finds the request.
        const request = call.handler ? undefined : (call.route ?? call.request);
        const source = await (request ? runAsHandler(request, () => call.body(lease)) : call.body(lease));
        if (unsubscribed.signal.aborted) observer?.onIncomplete();
        await subscriberStores.run(() => inHoldSpan(lease, () => relay(source, lease)));
        if (running.size > 0) complete();
      } catch (error) {
        if (running.size === 0) throw error;
        fail(error);
      }
      // An inner interceptor has answered early. The response goes out, and the handler keeps the lock.
      if (running.size > 0) await Promise.allSettled(running);
    };
    // emits undefined too, because Nest treats an empty Observable as an error
    const answers = mapAnswers(call, async (answer) => {
      const result: unknown = await answer;
      return subscriberStores.run(() => relay(result));
    });
    const ended = callerStores.run(() => runUntil(unsubscribed.signal, { ...call, ...answers, body }));
    ended.then(complete, fail);
    return () => unsubscribed.abort(new LockError('The subscriber has unsubscribed.'));
  });
}

/** Passes each result that replaces the body's through `map`. */
function mapAnswers(
  { whenBusy, outage, once }: GuardedCall,
  map: (answer: unknown) => unknown,
): Pick<GuardedCall, 'whenBusy' | 'outage' | 'once'> {
  return {
    whenBusy: (error) => map(whenBusy(error)),
    outage: outage && { ...outage, answer: (error) => map(outage.answer(error)) },
    once: once && { ...once, whenDuplicate: (error) => map(once.whenDuplicate(error)) },
  };
}
