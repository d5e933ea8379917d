/** Finds the moment at which an Observable can be unsubscribed without hiding the end of its work. */
import { Subscriber, Subscription } from 'rxjs';
import { queueMicrotask } from '../../common/async/native-scheduling.js';

/**
 * Calls `unsubscribe` when the last pending call of a subscription ends, before its result starts the next step. A call
 * is any source but a timer, such as a Promise or an HTTP request. If one remains, the Observable runs to its own end.
 */
export function afterPendingCalls(subscription: Subscription, unsubscribe: () => void): void {
  const calls = pendingCalls(subscription);
  if (calls.length === 0) return unsubscribe();
  for (const call of calls) {
    const [next, error, complete] = [call.next.bind(call), call.error.bind(call), call.complete.bind(call)];
    const isLast = (): boolean => !call.closed && pendingCalls(subscription).every((one) => one === call);
    // A result is followed at once by completion, which discards it. Any other value belongs to a call that continues.
    call.next = (value) => (isLast() ? queueMicrotask(() => next(value)) : next(value));
    call.error = (reason: unknown) => (isLast() ? unsubscribe() : error(reason));
    call.complete = () => (isLast() ? unsubscribe() : complete());
  }
}

/** Returns the subscribers that listen directly to a call. They are the leaves of the subscription's tree. */
function pendingCalls(subscription: Subscription): Subscriber<unknown>[] {
  const tree = new Set([subscription]);
  for (const parent of tree) for (const child of childrenOf(parent)) tree.add(child);
  const subscribers = [...tree].filter(isSubscriber);
  const leaves = subscribers.filter((one) => !childrenOf(one).some(isSubscriber));
  return subscribers.some(mayBeTakeUntil) ? leaves : leaves.filter((one) => !awaitsTimer(one));
}

/** The timer of a `takeUntil` hides the call that it limits. That operator handles completion, but not errors. */
function mayBeTakeUntil(subscriber: Subscriber<unknown>): boolean {
  const overrides = (name: string): boolean =>
    Reflect.get(subscriber, name) !== Reflect.get(Subscriber.prototype, name);
  return overrides('_complete') && !overrides('_error');
}

/** A scheduler's action remains a child after it has fired, as it does when `subscribeOn` has started a call. */
function awaitsTimer(subscriber: Subscriber<unknown>): boolean {
  return childrenOf(subscriber).some((child) => Reflect.get(child, 'pending') === true);
}

/** RxJS 7 has no public way to list them. Without this field, the whole Observable counts as one call. */
function childrenOf(subscription: Subscription): Subscription[] {
  const teardowns = (Reflect.get(subscription, '_finalizers') ?? []) as unknown[];
  return teardowns.filter((teardown) => teardown instanceof Subscription);
}

function isSubscriber(subscription: Subscription): subscription is Subscriber<unknown> {
  return subscription instanceof Subscriber;
}
