import { isObject } from '../reflection.js';

export interface Failure {
  readonly error: unknown;
}

/**
 * Calls the listener when the body has returned or thrown, or when its promise has settled, and passes the result on. A
 * promise keeps its class, such as Bluebird's, and waits for the listener. The body's result must not be lazy.
 */
export function onSettled<R>(body: () => R, listener: (failure?: Failure) => unknown): R {
  let result: R;
  try {
    result = body();
  } catch (error) {
    listener({ error });
    throw error;
  }
  if (!isThenable(result)) {
    listener();
    return result;
  }
  return result.then(
    (value) => after(listener(), () => value),
    (error: unknown) =>
      after(listener({ error }), () => {
        throw error;
      }),
  ) as R;
}

function after(pending: unknown, next: () => unknown): unknown {
  return isThenable(pending) ? pending.then(next) : next();
}

export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return isObject(value) && typeof Reflect.get(value, 'then') === 'function';
}
