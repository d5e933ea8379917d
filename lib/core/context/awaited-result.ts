/** Tells a call that its caller awaits from one that the caller has only started. */

/** Records whether any code waits for the result of one call. Shared between loaded copies of the package. */
export class AwaitedResult {
  /** Set before the call returns, if its start depends on whether it is awaited. */
  isWatched = false;
  isAwaited = false;
  /** Called when the result is awaited. */
  readonly watchers = new Set<() => void>();

  /** Whether it is known that no code has awaited the result so far. */
  get isIgnored(): boolean {
    return this.isWatched && !this.isAwaited;
  }

  /** Takes the Promise that the call is about to return. An unwatched one stays native, and counts as awaited. */
  attach<T>(promise: Promise<T>): Promise<T> {
    if (!this.isWatched) {
      this.isAwaited = true;
      return promise;
    }
    // The Promise keeps its identity, so that a rejection which its creator marks as handled stays handled.
    results.set(promise, this);
    return Object.setPrototypeOf(promise, WatchedPromise.prototype) as Promise<T>;
  }
}

const results = new WeakMap<object, AwaitedResult>();

/**
 * `await` calls `then` only on a subclass. `catch` and `finally` alone do not wait for a result, so they pass the
 * question on to the Promise that they return.
 */
class WatchedPromise<T> extends Promise<T> {
  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  override then<A = T, B = never>(
    onFulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    onRejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    const derived = super.then(onFulfilled, onRejected);
    const result = results.get(this);
    if (!result || result.isAwaited) return derived;
    if (!onFulfilled) return result.attach(derived);
    result.isAwaited = true;
    for (const watcher of result.watchers) watcher();
    return derived;
  }

  override finally(onSettled?: (() => void) | null): Promise<T> {
    const derived = super.then().finally(onSettled);
    return results.get(this)?.attach(derived) ?? derived;
  }
}
