/** Detects return values whose work continues after the call: Observables, streams and functions. */
import { Readable } from 'node:stream';
import { isObservable, type Observable } from 'rxjs';
import { LockConfigurationError } from '../../common/errors/errors.js';

/** Whether a result is an Observable that needs a subscriber. A connectable one, as from `ClientProxy.emit()`, does not. */
export function needsSubscriber(result: unknown): result is Observable<unknown> {
  return isObservable(result) && typeof Reflect.get(result, 'connect') !== 'function';
}

/** Fails a call whose callback has returned an Observable that needs a subscriber. */
export function refuseObservable(call: string): never {
  throw new LockConfigurationError(
    `The callback of ${call} returned an Observable, which would run only after the call has ended. Nothing has subscribed to it. Await lastValueFrom() inside the callback. If the Observable is only a value, return it inside an object.`,
  );
}

/** Whether an Observable is connectable, or was piped from one that is. RxJS 7 links each operator to its `source`. */
export function hasConnectableSource(result: unknown): boolean {
  return (
    isObservable(result) && (!needsSubscriber(result) || hasConnectableSource(Reflect.get(result, 'source')))
  );
}

/** Whether a result is a stream that still has to be read. A duplex connection does not count. */
export function needsReader(result: unknown): result is Readable {
  if (!(result instanceof Readable) || !result.readable) return false;
  return !('writable' in result) || '_transform' in result;
}

/**
 * Whether a result is a plain function, such as a task of fp-ts, whose work starts when it is called. A class does not
 * count, nor does a function with properties, such as a Mongoose model or an instance of Axios or Knex.
 */
export function needsCaller(result: unknown): boolean {
  if (typeof result !== 'function' || Object.keys(result).length > 0) return false;
  return !/^class\b/.test(Function.prototype.toString.call(result));
}
