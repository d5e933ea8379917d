/** Tells a transport's unsubscription, after its client has left, from that of any other subscriber. */
import { Observable, takeWhile } from 'rxjs';
import { needsSubscriber } from '../../core/lease/lazy-result.js';
import type { HandlerCall } from './handler-call.js';

const SHARED = Symbol.for('nestjs-interlock.abandoned-call');
const shared = globalThis as { [SHARED]?: { call?: HandlerCall | undefined } };
const current = (shared[SHARED] ??= {});

/** The call from whose result the transport is unsubscribing right now. RxJS tears a chain down synchronously. */
export function abandonedCall(): HandlerCall | undefined {
  return current.call;
}

/** Passes the result of a handler and its interceptors through, and sets {@link abandonedCall} for its teardown. */
export function reportAbandonment(call: HandlerCall, result: unknown): unknown {
  if (!needsSubscriber(result)) return result;
  return new Observable((subscriber) => {
    let hasEnded = false;
    // `takeWhile` lets the subscriber stop a synchronous source.
    const subscription = result.pipe(takeWhile(() => !subscriber.closed)).subscribe({
      next: (value) => subscriber.next(value),
      error: (error: unknown) => {
        hasEnded = true;
        subscriber.error(error);
      },
      complete: () => {
        hasEnded = true;
        subscriber.complete();
      },
    });
    return () => {
      const outer = current.call;
      current.call = hasEnded ? undefined : call;
      try {
        subscription.unsubscribe();
      } finally {
        current.call = outer;
      }
    };
  });
}
