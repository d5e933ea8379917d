/** Lets a lock follow a generator or another async iterable that Nest streams to an HTTP client. */
import { AsyncResource } from 'node:async_hooks';
import { ApplicationStores } from '../../common/async/application-stores.js';
import { detached } from '../../core/context/scope-storage.js';
import type { HandlerCall } from '../../nest/handlers/handler-call.js';
import { cutOff, isClosed, rawResponseOf } from '../../nest/handlers/handler-response.js';
import {
  endByError,
  failedByGuard,
  type OnStreamEnd,
  type StreamEnd,
  type StreamSource,
} from './stream-source.js';

type Step = (...args: unknown[]) => unknown;

const STEPS = ['next', 'return', 'throw'] as const;

/**
 * Wraps the methods of the iterable itself, because Nest and the interceptors must get the object that the handler has
 * returned. Several guards of one handler wrap each other's methods.
 */
export class IterableSource implements StreamSource {
  readonly failsOnLoss = true;
  readonly isProducing = true;
  readonly bufferedLength = 0;
  /** The async context of the lock, which differs from the reader's. */
  private readonly inScope = new AsyncResource('nestjs-interlock.iterable');
  private readonly restorers: (() => void)[] = [];
  private listener: { onDemand(): void; onEnd: OnStreamEnd } | undefined;
  private iterator: object | undefined;
  /** The iterator's `return`, without the wrapper. */
  private close: Step | undefined;
  private pendingSteps = 0;
  private isRead = false;
  private failure: Error | undefined;

  constructor(
    readonly stream: AsyncIterable<unknown>,
    private readonly route: HandlerCall,
  ) {}

  /** Nest will read it for an open response, however long the interceptors take until then. */
  get hasReader(): boolean {
    if (this.isRead || this.pendingSteps > 0) return true;
    const response = rawResponseOf(this.route);
    if (!response || response.writableEnded || isClosed(response)) return false;
    // An interceptor that has begun a reply may read a cursor through other methods than those of an iterator.
    return isGenerator(this.stream) || !response.headersSent;
  }

  get awaitsReader(): boolean {
    return this.pendingSteps === 0;
  }

  get isUnstarted(): boolean {
    return !this.isRead && isGenerator(this.route.method);
  }

  get isUnreadGenerator(): boolean {
    return !this.isRead && isGenerator(this.stream);
  }

  follow(onDemand: () => void, onEnd: OnStreamEnd): () => void {
    const { stream } = this;
    this.listener = { onDemand, onEnd };
    // An interceptor may call `next` of a generator directly. Any other iterable is followed through its iterator,
    // because the `next` of a database cursor returns a row.
    if (isGenerator(stream)) this.followIterator(stream);
    else {
      const restore = this.wrap(stream, Symbol.asyncIterator, (open) => {
        // Other requests may open iterators of the same object.
        restore();
        return this.iterator ? open() : this.followIterator(extensible(this.runInScope(open) as object));
      });
    }
    return () => {
      this.listener = undefined;
      // A failed iterator keeps its wrappers, so that its reader gets the error and not a regular end.
      if (!this.failure) for (const restore of this.restorers.splice(0)) restore();
    };
  }

  fail(reason: Error): void {
    if (this.failure) return;
    this.failure = reason;
    if (this.iterator) failedByGuard.add(this.iterator);
    // Nest would notice the failure only at its next read, which a stalled client prevents.
    const response = rawResponseOf(this.route);
    if (response?.headersSent && !response.writableEnded) detached(() => cutOff(response));
    const end = (): void => this.listener?.onEnd('failed');
    this.track(() => this.close?.call(this.iterator)).then(end, end);
  }

  private followIterator(iterator: object): object {
    this.iterator = iterator;
    this.close = Reflect.get(iterator, 'return') as Step | undefined;
    // Without `return`, nothing would show that the reader has left.
    for (const name of STEPS)
      if (name === 'return' || name in iterator)
        this.wrap(iterator, name, (step, argument) => this.step(name, step, argument));
    return iterator;
  }

  private async step(name: (typeof STEPS)[number], run: () => unknown, argument: unknown): Promise<unknown> {
    if (name !== 'return') this.throwIfFailed();
    this.isRead ||= name === 'next';
    this.listener?.onDemand();
    let result: unknown;
    try {
      result = await this.track(run);
    } catch (error) {
      // Node stops an iterator by throwing the reader's error into it.
      if (name !== 'throw') this.end('failed', error);
      else this.end(error === argument ? 'left' : endByError(error), error);
      throw error;
    }
    if (name === 'return') this.end('left');
    else {
      this.throwIfFailed();
      if ((result as IteratorResult<unknown> | undefined)?.done) this.end('complete');
    }
    return result;
  }

  private throwIfFailed(): void {
    if (this.failure) throw this.failure;
  }

  /** After a failure of its own, {@link fail} reports the end. */
  private end(end: StreamEnd, error?: unknown): void {
    if (this.failure) return;
    if (this.iterator && failedByGuard.has(this.iterator)) this.listener?.onEnd('failed');
    else this.listener?.onEnd(end, error);
  }

  private async track(run: () => unknown): Promise<unknown> {
    this.pendingSteps++;
    try {
      return await this.runInScope(run);
    } finally {
      this.pendingSteps--;
    }
  }

  /** Runs under the lock, but with the application's stores that the reader has, as it would without the lock. */
  private runInScope(run: () => unknown): unknown {
    const stores = new ApplicationStores();
    return this.inScope.runInAsyncScope(() => stores.run(run));
  }

  /** Gives the object an own method that calls `around` until the observation ends, and returns its removal. */
  private wrap(
    target: object,
    name: string | symbol,
    around: (call: () => unknown, argument: unknown) => unknown,
  ): () => void {
    const own = Reflect.getOwnPropertyDescriptor(target, name);
    const method = (Reflect.get(target, name) as Step | undefined) ?? endOfIteration;
    const value: Step = (...args) => {
      const call = (): unknown => method.apply(target, args);
      return this.listener || this.failure ? around(call, args[0]) : call();
    };
    const enumerable = own?.enumerable ?? false;
    Reflect.defineProperty(target, name, { value, enumerable, writable: true, configurable: true });
    const restore = (): void => {
      if (Reflect.get(target, name) !== value) return;
      if (own) Reflect.defineProperty(target, name, own);
      else Reflect.deleteProperty(target, name);
    };
    this.restorers.push(restore);
    return restore;
  }
}

async function endOfIteration(value: unknown): Promise<IteratorResult<unknown>> {
  return { done: true, value };
}

/** Whether it is a generator or a generator function, also behind a proxy. */
function isGenerator(value: object): boolean {
  return Object.prototype.toString.call(value).includes('Generator');
}

/** Replaces a frozen iterator, whose methods cannot be wrapped, with an object that calls them. */
function extensible(iterator: object): object {
  if (Object.isExtensible(iterator)) return iterator;
  const names = STEPS.filter((name) => name in iterator);
  return Object.fromEntries(
    names.map((name) => [name, (Reflect.get(iterator, name) as Step).bind(iterator)]),
  );
}
