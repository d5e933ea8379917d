/** Combines concurrent operations into shared requests, without delaying an operation that is alone. */
import type { Clock, Timer } from '../time/clock.js';
import { noResponse, setResponseTimer } from '../time/timeouts.js';
import { nextTick } from './native-scheduling.js';

/** The timeout of the callers that add items. */
export interface CallerTimeout {
  readonly clock: Clock;
  readonly callTimeoutMs: number;
}

export interface BatcherOptions<T, R> {
  /**
   * Sends one request and returns a result per item, in order. A rejection fails the whole batch; a result that is a
   * promise settles its item alone. Must settle eventually, and runs in the async context of an arbitrary caller.
   */
  send(batch: readonly T[]): Promise<readonly (R | Promise<R>)[]>;
  /**
   * Returns how many leading items fit into one request; at least one is always sent. Must not throw, and should stop
   * iterating once the batch is full. Default: all.
   */
  batchSize?(pending: Iterable<T>): number;
  /** The maximum number of requests in flight. Default 1, which preserves order. */
  readonly concurrency?: number;
  /** Sends at the end of the current tick instead of synchronously, so that its items share a request. */
  readonly deferred?: boolean;
  /** Replaces `nextTick` for a `deferred` batcher, to gather items for longer. */
  readonly defer?: (send: () => void) => void;
  /** An item that waits this long behind other requests is rejected, and never sent. Default: no limit. */
  readonly timeout?: CallerTimeout;
  /** Called when the last request has ended and nothing is pending. */
  onIdle?(): void;
}

interface Entry<T, R> {
  readonly item: T;
  readonly resolve: (result: R | Promise<R>) => void;
  readonly reject: (error: unknown) => void;
  timer?: Timer;
}

/**
 * Sends an item synchronously if fewer than `concurrency` requests are in flight. Otherwise items accumulate in FIFO
 * order and share the next request. Adds no delay, and takes amortized constant time per item.
 */
export class Batcher<T, R> {
  /** Entries before `head` have been sent. */
  private entries: (Entry<T, R> | undefined)[] = [];
  private head = 0;
  private inFlight = 0;
  private isScheduled = false;

  constructor(private readonly options: BatcherOptions<T, R>) {}

  get isIdle(): boolean {
    return this.inFlight === 0 && !this.isScheduled;
  }

  add(item: T): Promise<R> {
    return new Promise((resolve, reject) => {
      const entry: Entry<T, R> = { item, resolve, reject };
      this.entries.push(entry);
      if (this.options.timeout && this.inFlight > 0) this.limitWait(entry, this.options.timeout);
      this.schedule();
    });
  }

  /** Queues an item ahead of all others, such as the remainder of one that was sent in part. */
  addFirst(item: T): Promise<R> {
    return new Promise((resolve, reject) => {
      if (this.head > 0) this.entries[--this.head] = { item, resolve, reject };
      else this.entries.unshift({ item, resolve, reject });
      this.schedule();
    });
  }

  /** Visits the unsent items in order, and rejects each for which `errorOf` returns an error. */
  rejectPending(errorOf: (item: T) => Error | undefined): void {
    this.entries = this.entries.filter((entry) => {
      const error = entry && errorOf(entry.item);
      if (!error) return entry;
      entry.timer?.clear();
      entry.reject(error);
      return false;
    });
    this.head = 0;
  }

  private limitWait(entry: Entry<T, R>, { clock, callTimeoutMs }: CallerTimeout): void {
    const expire = (): void => {
      // Any entries before it have waited even longer.
      const end = this.entries.indexOf(entry, this.head) + 1;
      for (const { reject } of this.takeUntil(end)) reject(noResponse(callTimeoutMs));
    };
    entry.timer = setResponseTimer(clock, expire, callTimeoutMs);
  }

  private schedule(): void {
    if (!this.options.deferred) return this.dispatch();
    if (this.isScheduled) return;
    this.isScheduled = true;
    (this.options.defer ?? nextTick)(() => {
      this.isScheduled = false;
      this.dispatch();
      if (this.isIdle) this.options.onIdle?.();
    });
  }

  private dispatch(): void {
    while (this.head < this.entries.length && this.inFlight < (this.options.concurrency ?? 1))
      void this.send(this.nextBatch());
  }

  private nextBatch(): Entry<T, R>[] {
    const count = this.entries.length - this.head;
    const size = count === 1 ? 1 : (this.options.batchSize?.(this.pending()) ?? count);
    return this.takeUntil(this.head + Math.max(1, size));
  }

  private takeUntil(end: number): Entry<T, R>[] {
    const batch = this.entries.slice(this.head, end) as Entry<T, R>[];
    if (this.options.timeout) for (const { timer } of batch) timer?.clear();
    const isMostlySent = 2 * end >= this.entries.length;
    if (isMostlySent) this.entries = this.entries.slice(end);
    else this.entries.fill(undefined, this.head, end);
    this.head = isMostlySent ? 0 : end;
    return batch;
  }

  private *pending(): Iterable<T> {
    for (let at = this.head, entry = this.entries[at]; entry; entry = this.entries[++at]) yield entry.item;
  }

  private async send(batch: readonly Entry<T, R>[]): Promise<void> {
    this.inFlight++;
    try {
      const results = await this.options.send(batch.map(({ item }) => item));
      if (results.length !== batch.length)
        throw new Error(`A batch of ${batch.length} operations returned ${results.length} results.`);
      results.forEach((result, index) => batch[index]?.resolve(result));
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
    // Runs after the callers' continuations, so that the items they add share the next request.
    nextTick(this.finish);
  }

  private readonly finish = (): void => {
    this.inFlight--;
    this.dispatch();
    if (this.isIdle) this.options.onIdle?.();
  };
}
