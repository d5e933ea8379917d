/** AbortSignal helpers that leak no listeners, however many callers share a signal. */

const listenersBySignal = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `listener` when the signal aborts. All listeners of a signal share one event listener, which runs them in
 * reverse order, so that no waiter advances in a queue only to leave it.
 */
export function onceAborted(signal: AbortSignal, listener: () => void): void {
  const listeners = listenersBySignal.get(signal);
  if (listeners) return void listeners.add(listener);
  listenersBySignal.set(signal, new Set([listener]));
  signal.addEventListener('abort', notifyListeners, { once: true });
}

/** Undoes {@link onceAborted}. */
export function forgetAbort(signal: AbortSignal, listener: () => void): void {
  const listeners = listenersBySignal.get(signal);
  if (!listeners?.delete(listener) || listeners.size > 0) return;
  listenersBySignal.delete(signal);
  signal.removeEventListener('abort', notifyListeners);
}

function notifyListeners(this: AbortSignal): void {
  const listeners = listenersBySignal.get(this) ?? [];
  listenersBySignal.delete(this);
  for (const listener of [...listeners].reverse()) listener();
}

/**
 * Whether the signal has aborted and the error is that abort, as thrown by `throwIfAborted`, `fetch`, timers and streams,
 * or as the `CanceledError` of Axios.
 */
export function isAbortOf({ aborted, reason }: AbortSignal, thrown: unknown): boolean {
  if (!aborted) return false;
  const { name, cause } = Object(thrown) as Partial<Error>;
  return thrown === reason || cause === reason || name === 'AbortError' || name === 'CanceledError';
}

/**
 * A signal that aborts when any source does, until `end`. `AbortSignal.any` would leak: a long-lived source retains
 * every derived signal that still has a listener.
 */
export class CombinedSignal {
  private readonly controller = new AbortController();
  readonly signal: AbortSignal = this.controller.signal;
  private readonly listeners = new Map<() => void, AbortSignal>();

  constructor(sources: readonly AbortSignal[]) {
    const aborted = sources.find((source) => source.aborted);
    if (aborted) this.controller.abort(aborted.reason);
    else for (const source of sources) this.listeners.set(() => this.controller.abort(source.reason), source);
    this.listeners.forEach(onceAborted);
  }

  /** Detaches from the sources. */
  end(): void {
    this.listeners.forEach(forgetAbort);
  }
}

/** Runs the work with a signal that aborts when any of the given ones does. */
export function withAnySignal<T>(
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const sources = signals.filter((signal) => signal !== undefined);
  const [first] = sources;
  return first && sources.length === 1 ? work(first) : withCombined(new CombinedSignal(sources), work);
}

async function withCombined<T>(
  combined: CombinedSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  try {
    return await work(combined.signal);
  } finally {
    combined.end();
  }
}

/** Settles like the promise, or resolves with undefined if the signal aborts first. */
export function unlessAborted<T>(
  signal: AbortSignal | undefined,
  promise: Promise<T>,
): Promise<T | undefined> {
  if (!signal) return promise;
  return new Promise((resolve, reject) => {
    const onAbort = (): void => resolve(undefined);
    onceAborted(signal, onAbort);
    promise.then(resolve, reject).finally(() => forgetAbort(signal, onAbort));
  });
}
