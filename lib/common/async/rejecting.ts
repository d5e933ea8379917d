/** Turns a synchronous throw into a rejection. An async function would cost more promises, and retain its locals. */
export function rejecting<T>(call: () => Promise<T>): Promise<T> {
  try {
    return call();
  } catch (error) {
    const cause = error as Error;
    return Promise.reject(cause);
  }
}
