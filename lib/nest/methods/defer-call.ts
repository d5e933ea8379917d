import { Observable } from 'rxjs';
import { ApplicationStores } from '../../common/async/application-stores.js';

/**
 * Like `defer`, for a method whose call a guard postpones until each subscription. As without the guard, the method sees
 * the stores of its caller, and its Observable those of the subscriber.
 */
export function deferCall<T>(call: () => Observable<T>): Observable<T> {
  const callerStores = new ApplicationStores();
  return new Observable((subscriber) => {
    const subscriberStores = new ApplicationStores();
    callerStores.run(() => {
      const source = call();
      subscriberStores.run(() => source.subscribe(subscriber));
    });
  });
}
