/** Decides how long a guarded Observable stays subscribed, and locked, after a disconnect or a timeout has abandoned its request. */
import { finalize, Observable, Subject, takeUntil } from 'rxjs';
import type { Timer } from '../../common/clock.js';
import { enclosingScopes, type Scope } from '../../core/context/context.js';
import { abandon, abandonment } from '../../nest/requests/abandoned-call.js';
import { isStreamingCall, type HandlerCall } from '../../nest/requests/handler-call.js';
import { rawResponseOf } from '../../nest/requests/handler-response.js';
import type { RunningCall } from './guarded-call.js';
import { ttlOf } from './returned-stream.js';

/**
 * Unsubscribing does not stop remote work, such as that of `ClientProxy.send()`; it only hides its end. Work that leads
 * to one response is therefore awaited, for `atMost` or one TTL. A stream ends with its client.
 */
export class AbandonedWork {
  /** Set when the subscriber has left because of its request, rather than by its own choice. */
  request: HandlerCall | undefined;
  private isOverdue = false;
  private timer: Timer | undefined;
  private readonly scopes: readonly Scope[] = enclosingScopes();
  private releaseInterceptors: (() => void) | undefined;

  /** Call in the async context of the lease. */
  constructor(private readonly running: RunningCall) {}

  /** @param values how many the source has emitted */
  isAwaited(values: number): boolean {
    const { request, timer, isOverdue } = this;
    return request !== undefined && timer !== undefined && !isOverdue && !isStream(request, values > 1);
  }

  /**
   * Call synchronously, while the subscriber leaves. `onOverdue` is repeated until {@link onEnd}.
   *
   * @param isOnValue whether it leaves while it receives a value, as `first()` does
   */
  onUnsubscribe(values: number, isOnValue: boolean, onOverdue: () => void): void {
    const { call, context } = this.running;
    this.request = abandonment.call ?? call.request;
    // Such a subscriber has its result. Only once-per-key work still needs its end, to count as done.
    if (isOnValue && !call.once) return;
    if (!this.request || abandonment.isFinal || isStream(this.request, values > 0)) return;
    this.retainInterceptors();
    const giveUp = (): void => {
      this.isOverdue = true;
      this.timer = context.clock.setTimer(giveUp, this.limitMs, true);
      onOverdue();
    };
    this.timer = context.clock.setTimer(giveUp, this.limitMs, true);
  }

  /** Unsubscribes from the source before it has ended. */
  cut(unsubscribe: () => void): void {
    const { site, once, atMostMs } = this.running.call;
    abandon({ call: this.request, isFinal: true }, unsubscribe);
    // Only HTTP proves that a source without values is not a quiet stream. `atMost` has its own warning.
    if (!this.isOverdue || atMostMs !== undefined || (!once && this.request?.type !== 'http')) return;
    this.running.context.log.warn(
      `The Observable of ${site} was still running ${this.limitMs} ms after its request was abandoned, so it was unsubscribed and its key is free. Its outcome is unknown, and remote work may continue; increase ${once ? 'ttl' : 'atMost'} to wait longer.`,
    );
  }

  onEnd(): void {
    this.timer?.clear();
    this.releaseInterceptors?.();
  }

  /** A lock interceptor outside a timeout sees only the timeout's error, and would release its lock. */
  private retainInterceptors(): void {
    const work = new Promise<void>((resolve) => {
      this.releaseInterceptors = () => {
        for (const { handler } of this.scopes) handler?.running.delete(work);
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
 * Stays subscribed to a handler's Observable for the lock interceptor of that call. The interceptor itself sees only the
 * error of a timeout that lies between it and the handler.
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
      .subscribe({
        next: (value) => {
          values++;
          isOnValue = true;
          subscriber.next(value);
          isOnValue = false;
          stopUnlessAwaited();
        },
        error: (error: unknown) => end(() => subscriber.error(error)),
        complete: () => end(() => subscriber.complete()),
      });
  });
}

/** An ordinary HTTP route responds with the last value. A gateway declares nothing, and sends each value. */
function isStream(request: HandlerCall, continuesAfterValue: boolean): boolean {
  if (isStreamingCall(request)) return true;
  const response = rawResponseOf(request);
  return response ? response.headersSent && !response.writableEnded : continuesAfterValue;
}
