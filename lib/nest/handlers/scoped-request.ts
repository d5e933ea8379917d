/** Ties the lifetime of a request scope to the request's handler and interceptors. */
import { isPromise } from 'node:util/types';
import type { NestInterceptor } from '@nestjs/common';
import { isObservable, Observable } from 'rxjs';
import { setImmediate } from '../../common/async/native-scheduling.js';
import { needsSubscriber } from '../../core/lease/lazy-result.js';
import { RequestScope } from '../../core/boundaries/request-scope.js';
import { lockInterceptorOptions } from '../discovery/interceptor-record.js';
import { respondAfterRelease } from './delayed-response.js';
import { LatentScope } from './latent-scope.js';
import { endSafely, TeardownSafeSubscriber } from '../methods/teardown-errors.js';
import { adoptManualTransactions } from '../../core/boundaries/manual-transaction.js';
import { fieldOf, fieldsOf } from '../../common/reflection.js';

type Handler = () => Promise<unknown>;

/** The state of one interceptor of a request, or of the handler after the last one. */
interface Stage {
  subscriptions: number;
  /** Whether it was unsubscribed before it had a result. */
  cancelled: boolean;
  /** Whether the Promise of an `async intercept()` is unsettled. */
  pending: boolean;
}

/** Keeps the scope of one request open until its handler and all its interceptors have finished. */
export class ScopedRequest {
  scope: RequestScope;
  private readonly stages: Stage[] = [];
  /** Cancellations that were postponed so that a commit finishes under its lock. */
  private readonly postponed: (() => void)[] = [];
  private returnedObservable = false;

  /** @param onUse if set, the scope is latent; see {@link LatentScope} */
  constructor(
    private readonly interceptors: readonly NestInterceptor[],
    private readonly onUse?: () => void,
  ) {
    this.scope = this.openScope();
  }

  /** Runs the interceptors and the handler in the scope. Pass their outcome to {@link finish} or {@link fail}. */
  start<T>(handler: Handler, execute: (interceptors: readonly NestInterceptor[], handler: Handler) => T): T {
    const chain = this.interceptors.map((interceptor, index) => this.track(interceptor, index));
    return this.scope.enter(() =>
      execute(chain, chain.length > 0 ? () => this.callHandler(handler) : handler),
    );
  }

  /**
   * Called with the request's result. Ends the scope or, for an Observable, keeps it open during Nest's subscription.
   * Returns `wrap(result)` for Nest, in a Promise only if locks have to be released first.
   */
  finish(result: unknown, wrap: (result: unknown) => unknown): unknown {
    // A connectable Observable needs no subscriber, but the scope is extended over it too if it holds locks. Otherwise
    // the Observable would emit during their release, before Nest has subscribed.
    const isFollowed = isObservable(result) && (needsSubscriber(result) || this.scope.holdsLocks);
    const value = wrap(isFollowed ? this.extendOver(result) : result);
    return this.scope.end()?.then(() => value) ?? value;
  }

  async fail(error: unknown): Promise<never> {
    await this.scope.end();
    throw error;
  }

  /** Keeps the scope open until Nest's subscription to the result ends. A late subscriber gets a new scope. */
  private extendOver(result: Observable<unknown>): Observable<unknown> {
    let end = this.scope.extend();
    // Nest subscribes within this tick. It may also never do so, as after an SSE client has disconnected, so the scope
    // waits for a subscriber for only one turn of the event loop.
    setImmediate(end);
    return new Observable((subscriber) => {
      // If the scope has closed before this subscriber came, open a new one, which lasts only for this subscription.
      if (!this.scope.isRunning) {
        const scope = (this.scope = this.openScope());
        end = scope.extend();
        void scope.end();
      }
      this.scope.enter(() =>
        this.observe(result, 0).pipe(respondAfterRelease(this.scope)).subscribe(subscriber),
      );
      end();
    });
  }

  /** Calls the handler, and keeps the scope open until it settles, even if an interceptor stops waiting for it. */
  private callHandler(handler: Handler): Promise<unknown> {
    const result = handler();
    const end = this.scope.extend();
    result.then((value) => {
      // If the handler has returned an Observable, the postponed cancellations are applied now, because it might never
      // end without them.
      this.returnedObservable = isObservable(value);
      if (this.returnedObservable) for (const cancel of this.postponed.splice(0)) cancel();
      return end();
    }, end);
    return result;
  }

  /** Wraps an interceptor, so that the scope stays open during its `async intercept()` and its `next.handle()`. */
  private track(interceptor: NestInterceptor, index: number): NestInterceptor {
    return {
      intercept: (context, next) => {
        const result = interceptor.intercept(context, {
          handle: () => this.observe(next.handle(), index + 1),
        });
        if (!isPromise(result)) return result;
        const stage = this.stageAt(index);
        const end = this.scope.extend();
        const settled = (): void => {
          stage.pending = false;
          end();
        };
        stage.pending = true;
        result.then(settled, settled);
        return result;
      },
    };
  }

  /**
   * Forwards the output of a stage, and keeps the scope open while it is subscribed.
   *
   * @param index the position of the interceptor that has returned `source`; the handler comes after the last one
   */
  private observe(source: Observable<unknown>, index: number): Observable<unknown> {
    return new Observable((subscriber) => {
      const { scope } = this;
      const stage = this.stageAt(index);
      const end = scope.extend();
      let hasResult = false;
      let isFinished = false;
      const finish = (notify?: () => void): void => {
        if (isFinished) return;
        hasResult = isFinished = true;
        stage.subscriptions--;
        if (notify) endSafely(notify);
        inner.unsubscribe();
        end();
      };
      const cancel = (): void => {
        stage.cancelled ||= !hasResult;
        finish();
      };
      stage.subscriptions++;
      const inner = new TeardownSafeSubscriber({
        next: (value) => {
          hasResult = true;
          this.extendOverPromise(value);
          subscriber.next(value);
          if (subscriber.closed) cancel();
        },
        error: (error: unknown) => finish(() => subscriber.error(error)),
        complete: () => finish(() => subscriber.complete()),
      });
      source.subscribe(inner);
      return () => {
        // The subscriber has left, perhaps while an inner interceptor commits a transaction. Unsubscribing from
        // `from(promise)` would not stop that commit, only hide when it ends. So while locks are held, stay subscribed.
        const mayCommit = !hasResult && !this.returnedObservable && index < this.interceptors.length;
        if (mayCommit && scope.holdsLocks) this.postponed.push(cancel);
        else cancel();
      };
    });
  }

  /**
   * Keeps the scope open for an emitted Promise: an interceptor that returns `of(promise)` completes before its work.
   */
  private extendOverPromise(value: unknown): void {
    if (!isPromise(value)) return;
    const end = this.scope.extend();
    value.then(end, end);
  }

  private stageAt(index: number): Stage {
    return (this.stages[index] ??= { subscriptions: 0, cancelled: false, pending: false });
  }

  /** Creates a scope for the request, and tells it how to detect work whose end it cannot see. */
  private openScope(): RequestScope {
    const scope = this.onUse ? new LatentScope(this.onUse) : new RequestScope();
    // V8 allocates a function that is written into a property as long-lived. It would keep every request, with all that
    // it refers to, until a full garbage collection, so a bound method takes its place.
    scope.hasUntrackedWork = this.hasUntrackedWork.bind(this);
    return scope;
  }

  /**
   * An interceptor that was cancelled, but is still subscribed to the next stage, goes on working. The scope cannot see
   * when that work ends, and so refuses new `holdUntil: 'request'` locks. A lock interceptor is no such case, because
   * its work ends with the next stage.
   */
  private hasUntrackedWork(): boolean {
    return this.stages.some(
      ({ cancelled, pending, subscriptions }, index) =>
        cancelled &&
        !pending &&
        (this.stages[index + 1]?.subscriptions ?? 0) > subscriptions &&
        !lockInterceptorOptions(this.interceptors[index]),
    );
  }
}

/**
 * Makes the manual transactions that middleware and guards have stored on an HTTP request part of its scope. Call inside
 * that scope.
 *
 * @param args those of the route handler
 */
export function adoptCarriedTransactions([request, response]: readonly unknown[]): void {
  adoptManualTransactions(() => {
    // On `@nestjs/platform-node`, `locals` is a getter.
    const locals: unknown = Reflect.get(Object(response) as object, 'locals');
    // On Fastify, middleware sets its fields on the raw request.
    const values = [request, fieldOf(request, 'raw'), locals].flatMap(fieldsOf);
    // The client of a TypeORM query runner is its manager.
    return new Set([...values, ...values.map((value) => fieldOf(value, 'manager'))]);
  });
}
