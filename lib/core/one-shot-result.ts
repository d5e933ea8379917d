/**
 * Wraps a result so that it can be read once and then collected. A promise retains its value, and one that waited long
 * has moved to V8's old generation, which only a full collection frees.
 */
export class OneShotResult<T extends object> {
  constructor(private result: T | undefined) {}

  take(): T {
    const { result } = this;
    if (!result) throw new Error('This result was already consumed.');
    this.result = undefined;
    return result;
  }
}
