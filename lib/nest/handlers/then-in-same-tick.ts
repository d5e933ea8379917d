/**
 * Like `promise.then(onResult, onError)`, but adds no microtask before the result is delivered. It returns a bare
 * thenable: when Nest's async `intercept` returns that, `onResult` runs in the same microtask that resolves the Promise
 * of `intercept`. With a chained Promise, Nest could subscribe too late to a hot Observable, such as that of `emit()`.
 * Unlike a Promise, it calls `onResult` once for each call of `then`.
 */
export function thenInSameTick(
  promise: Promise<unknown>,
  onResult: (value: unknown) => unknown,
  onError?: (error: unknown) => Promise<never>,
): Promise<unknown> {
  // A gateway of Nest passes only the first callback.
  const then = (resolve: (value: unknown) => void, reject?: (error: unknown) => void): Promise<void> => {
    const result = promise.then((value) => resolve(onResult(value)), onError);
    return reject ? result.catch(reject) : result;
  };
  return { then } as Promise<unknown>;
}
