import { captureOwnStores } from '../../common/async/async-storage.js';
import { endByError, Producer, type Enter, type ProducerState } from './producer.js';

type Method = (...args: unknown[]) => unknown;
type Around = (call: () => unknown, argument: unknown) => unknown;

/** The methods through which Nest reads an iterable, and a web stream of a polyfill. */
const ITERATOR = { open: Symbol.asyncIterator, next: 'next', stop: 'return' };
const READER = { open: 'getReader', next: 'read', stop: 'cancel' };

/**
 * A generator or another async iterable. It wraps the methods of the object itself, because Nest and the interceptors
 * must get what the handler has returned.
 */
export class IterableProducer extends Producer {
  /** Whether a step has been requested, before which a generator has done nothing. */
  isRead = false;
  private readonly names = 'getReader' in this.stream ? READER : ITERATOR;
  /** The method that stops the iterator, without its wrapper. */
  private stop: (() => unknown) | undefined;
  private pendingSteps = 0;
  private hasLeft = false;

  get state(): ProducerState {
    if (this.pendingSteps > 0) return 'working';
    return this.isRead ? 'stalled' : 'unread';
  }

  /** An interceptor may call `next` of a generator directly, but the `next` of a database cursor returns a row. */
  protected observe(): void {
    if (isGenerator(this.stream)) return void this.observeIterator(this.stream);
    this.wrap(this.stream, this.stream, this.names.open, (open) => {
      // Other requests may open iterators of the same object.
      this.detach();
      return this.observeIterator(this.run(open) as object);
    });
  }

  protected close(): void {
    const end = (): void => this.end('failed');
    this.track(() => this.stop?.()).then(end, end);
  }

  /** Its reader supplies the application's stores, as it does without the lock. */
  protected override captureContext(): Enter {
    return captureOwnStores();
  }

  private observeIterator(iterator: object): object {
    const { next, stop } = this.names;
    this.stop = (Reflect.get(iterator, stop) as Method | undefined)?.bind(iterator);
    // The methods of a frozen iterator cannot be replaced, so its reader gets another object.
    const target = Object.isExtensible(iterator) ? iterator : {};
    // Without `return`, nothing would show that the reader has left, so it is added if it is missing.
    for (const name of 'throw' in iterator ? [next, stop, 'throw'] : [next, stop])
      this.wrap(iterator, target, name, (step, argument) => this.step(name, step, argument));
    return target;
  }

  /** After a guard has failed the producer, `close` reports the end. */
  private async step(name: string, run: () => unknown, argument: unknown): Promise<unknown> {
    const isStop = name === this.names.stop;
    if (this.failure && !isStop) throw this.failure.error;
    this.isRead ||= name === this.names.next;
    this.hasLeft ||= isStop;
    const result = await this.track(run).catch((error: unknown) => {
      // Node stops an iterator by throwing the reader's error into it.
      const end = name !== 'throw' ? 'failed' : error === argument ? 'left' : endByError(error);
      if (!this.failure) this.end(end, error);
      throw error;
    });
    if (this.failure && !isStop) throw this.failure.error;
    if (!this.failure && (isStop || (!this.hasLeft && (Object(result) as IteratorResult<unknown>).done)))
      this.end(isStop ? 'left' : 'complete');
    return result;
  }

  private async track(step: () => unknown): Promise<unknown> {
    this.pendingSteps++;
    try {
      return await this.run(step);
    } finally {
      this.pendingSteps--;
    }
  }

  private wrap(source: object, target: object, name: PropertyKey, around: Around): void {
    const own = Reflect.getOwnPropertyDescriptor(target, name);
    const method = (Reflect.get(source, name) as Method | undefined) ?? (async () => ({ done: true }));
    const value: Method = (...args) => around(() => method.apply(source, args), args[0]);
    Reflect.defineProperty(target, name, { value, writable: true, configurable: true });
    this.cleanups.push(() => {
      if (Reflect.get(target, name) !== value) return;
      if (own) Reflect.defineProperty(target, name, own);
      else Reflect.deleteProperty(target, name);
    });
  }
}

/** Whether it is a generator or a generator function, also behind a proxy. */
export function isGenerator(value: object): boolean {
  return Object.prototype.toString.call(value).includes('Generator');
}
