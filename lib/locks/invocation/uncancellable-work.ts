/** Finds the work of a subscription that would continue unobserved after it is unsubscribed. */
import { AsyncSubject, Subscriber, Subscription, type Observable } from 'rxjs';

interface UncancellableWork {
  /** One for each source that offers no way to stop it, such as a Promise. Ends with that source, without values. */
  readonly ends: Observable<never>[];
  /** Whether a source has a teardown function, which may only hide its end, as that of `ClientProxy.send()` does. */
  hasUnknownOutcome: boolean;
}

/** Disconnects the sources that cannot be stopped from their operators, so that they outlast the unsubscription. */
export function detachUncancellableWork(subscription: Subscription): UncancellableWork {
  const work: UncancellableWork = { ends: [], hasUnknownOutcome: false };
  const subscriptions = new Set([subscription]);
  for (const parent of subscriptions) {
    for (const child of teardownsOf(parent).filter(isSubscription)) subscriptions.add(child);
  }
  // A subscriber without further subscriptions listens directly to a source.
  const listeners = [...subscriptions].filter(
    (one) => isListening(one) && !teardownsOf(one).some(isSubscription),
  );
  for (const listener of listeners) {
    if (teardownsOf(listener).length > 0) {
      work.hasUnknownOutcome = true;
      continue;
    }
    for (const parent of subscriptions)
      while (teardownsOf(parent).includes(listener)) parent.remove(listener);
    work.ends.push(endOf(listener));
  }
  return work;
}

/** A source stops at its next notification, as it would have after an unsubscription. */
function endOf(listener: Subscription): Observable<never> {
  const ended = new AsyncSubject<never>();
  const end = (): void => {
    listener.unsubscribe();
    ended.complete();
  };
  Object.assign(listener, { next: end, error: end, complete: end });
  return ended;
}

/** RxJS 7 has no public way to list them. */
function teardownsOf(subscription: Subscription): readonly unknown[] {
  return (Reflect.get(subscription, '_finalizers') ?? []) as unknown[];
}

function isSubscription(teardown: unknown): teardown is Subscription {
  return teardown instanceof Subscription;
}

function isListening(subscription: Subscription): boolean {
  return subscription instanceof Subscriber && !subscription.closed;
}
