/** Returns a promise's rejection reason. The rejection is handled immediately, so it can be awaited later. */
export function failure(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(
    (value) => {
      throw new Error(`Expected a rejection, got ${JSON.stringify(value) ?? 'undefined'}.`);
    },
    (error: unknown) => error,
  );
}
