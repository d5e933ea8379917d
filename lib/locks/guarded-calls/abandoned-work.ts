/** Decides how long a guarded Observable stays subscribed, and locked, after a disconnect or a timeout has abandoned its request. */
import { finalize, Observable, Subject, takeUntil } from 'rxjs';
import type { Timer } from '../../common/time/clock.js';
import { findRequestScope, findRunningScope } from '../../core/boundaries/request-scope.js';
import { enclosingScopes, type Scope } from '../../core/context/context.js';
import { TeardownSafeSubscriber } from '../../nest/methods/teardown-errors.js';
import { abandon, abandonment } from '../../nest/handlers/abandoned-call.js';
import { isStreamingCall, type HandlerCall } from '../../nest/handlers/handler-call.js';
import { rawResponseOf } from '../../nest/handlers/handler-response.js';
import type { RunningCall } from './guarded-call.js';
import { ttlOf } from './stream-watcher.js';

/**
 * Keeps a guarded Observable subscribed, and so locked, after its request has timed out or its client has left.
 *
 * Unsubscribing does not stop remote work, such as that of `ClientProxy.send()`; it only hides its end. Work that leads
 * to one response is therefore awaited, for `atMost` or one TTL. A stream ends with its client.
 */
export class AbandonedWork {
  /** Set when the subscriber has left because of its request, rather than by its own choice. */
  request: HandlerCall | undefined;
  private isOverdue = false;
  private timer: Timer | undefined;
  private readonly scopes: readonly Scope[] = enclosingScopes();
  private readonly requestScope = findRequestScope() ?? findRunningScope();
  private releaseEnclosingLocks: (() => void) | undefined;

  /** Call in the async context of the lease. */
  constructor(private readonly running: RunningCall) {}

  /**
   * Whether to stay subscribed although the subscriber has left. That is so if `onUnsubscribe` has started the wait,
   * its time limit has not passed, and the response has not turned out to be a stream.
   *
   * @param values how many values the source has emitted
   */
  isAwaited(values: number): boolean {
    const { request, timer, isOverdue } = this;
    return request !== undefined && timer !== undefined && !isOverdue && !isStream(request, values > 1);
  }

  /**
   * Starts the wait for the work, if the subscriber leaves because its request was abandoned. Call it synchronously
   * during the unsubscription, because only then does `abandonment` name that request.
   *
   * @param isOnValue whether the subscriber leaves while it receives a value, as `first()` does
   * @param onOverdue called when the time limit has passed, and again at that interval until {@link onEnd}
   */
  onUnsubscribe(values: number, isOnValue: boolean, onOverdue: () => void): void {
    const { call, context } = this.running;
    this.request = abandonment.call ?? call.request;
    // A subscriber that leaves on a value has its result. Only once-per-key work must still end, to count as done.
    if (isOnValue && !call.once) return;
    // There is no wait without a request, after an outer guard has already waited (`isFinal`), or for a stream.
    if (!this.request || abandonment.isFinal || isStream(this.request, values > 0)) return;
    this.retainEnclosingLocks();
    const giveUp = (): void => {
      this.isOverdue = true;
      this.timer = context.clock.setTimer(giveUp, this.limitMs, true);
      onOverdue();
    };
    this.timer = context.clock.setTimer(giveUp, this.limitMs, true);
  }

  /**
   * Unsubscribes from the source before it has ended, and tells the guards inside it not to wait for the work again.
   * Warns if the work has outlasted the time limit.
   */
  cut(unsubscribe: () => void): void {
    const { site, once, atMostMs } = this.running.call;
    abandon({ call: this.request, isFinal: true }, unsubscribe);
    // Outside HTTP, a source without values may just be a quiet stream, so only once-per-key work gets the warning
    // there. `atMost` has its own warning.
    if (!this.isOverdue || atMostMs !== undefined || (!once && this.request?.type !== 'http')) return;
    const ifSlow = once ? ' If the work is slow but healthy, set ttl above its duration.' : '';
    this.running.context.log.warn(
      `The Observable of ${site} was still running ${this.limitMs} ms after its request was abandoned, so it was unsubscribed and its key is free. Its outcome is unknown, and remote work may continue. A timeout interceptor or a disconnect does not cancel the call, so give the call itself a timeout, such as pipe(timeout(5_000)) in the method.${ifSlow}`,
    );
  }

  onEnd(): void {
    this.timer?.clear();
    this.releaseEnclosingLocks?.();
  }

  /**
   * Makes the request scope and the enclosing lock interceptors keep their locks until {@link onEnd}. They see only
   * the timeout's error, and would otherwise release their locks while the work continues.
   */
  private retainEnclosingLocks(): void {
    const endScope = this.requestScope?.extend();
    const work = new Promise<void>((resolve) => {
      this.releaseEnclosingLocks = () => {
        for (const { handler } of this.scopes) handler?.running.delete(work);
        endScope?.();
        resolve();
      };
    });
    for (const { handler } of this.scopes) handler?.running.add(work);
  }

  private get limitMs(): number {
    return this.running.call.atMostMs ?? ttlOf(this.running.lease);
  }
}

/**
 * Wraps a handler's Observable, so that it stays subscribed, and its lock held, after a timeout has unsubscribed from
 * it. This is for the order `LockInterceptor`, timeout interceptor, handler. There the lock interceptor sees only the
 * timeout's error, and not when the handler's work ends.
 */
export function outlastInnerTimeout(source: Observable<unknown>, running: RunningCall): Observable<unknown> {
  return new Observable((subscriber) => {
    if (subscriber.closed) return;
    const work = new AbandonedWork(running);
    const stopped = new Subject<void>();
    let values = 0;
    let isOnValue = false;
    let hasEnded = false;
    const stopUnlessAwaited = (): void => {
      if (subscriber.closed && !hasEnded && !work.isAwaited(values)) work.cut(() => stopped.next());
    };
    const end = (notify: () => void): void => {
      hasEnded = true;
      notify();
    };
    subscriber.add(() => {
      if (hasEnded || isOnValue) return stopped.next();
      work.onUnsubscribe(values, false, stopUnlessAwaited);
      stopUnlessAwaited();
    });
    source
      .pipe(
        takeUntil(stopped),
        finalize(() => work.onEnd()),
      )
      .subscribe(
        new TeardownSafeSubscriber({
          next: (value) => {
            values++;
            isOnValue = true;
            subscriber.next(value);
            isOnValue = false;
            stopUnlessAwaited();
          },
          error: (error: unknown) => end(() => subscriber.error(error)),
          complete: () => end(() => subscriber.complete()),
        }),
      );
  });
}

/**
 * Whether the request's response is a stream of values instead of one result. Server-sent events and gRPC streams are
 * declared as such. An ordinary HTTP route responds with the last value, so it streams only if its response has begun
 * and not ended. A gateway declares nothing and sends each value, so there `continuesAfterValue` decides.
 */
function isStream(request: HandlerCall, continuesAfterValue: boolean): boolean {
  if (isStreamingCall(request)) return true;
  const response = rawResponseOf(request);
  return response ? response.headersSent && !response.writableEnded : continuesAfterValue;
}
