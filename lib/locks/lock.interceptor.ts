/** An interceptor that holds a lock, keyed by the request, while a handler runs. */
import type { CallHandler, ExecutionContext, NestInterceptor, Type } from '@nestjs/common';
import type { Observable } from 'rxjs';
import { applyFallback } from './guarded-calls/fallback.js';
import { outageHandlerOf, splitOptions, type LockedOptions } from './guarded-calls/guarded-call.js';
import {
  createInterceptor,
  interceptorLabel,
  warnOfMissingKey,
} from './guarded-calls/interceptor-factory.js';
import type { RequestKey } from './guarded-calls/request-keys.js';
import { runtimeOf } from './runtime-of.js';

export type { RequestKey };

/**
 * Holds a lock while a handler runs, for keys that come from the request rather than its arguments.
 * It works on HTTP, GraphQL, RPC and WebSocket handlers, after the guards and before the pipes, until the handler's
 * result is complete. After a timeout or a disconnect, a stream ends with its lock, and other work keeps the lock until
 * it ends. A request that times out, or whose HTTP client disconnects, leaves the wait queue, and its handler does not
 * run.
 *
 * In a template, `<params.id>`, `<query.name>`, `<body.order.id>`, `<headers.name>` read the HTTP request,
 * `<data.id>` reads a message, `<args.id>` and `<parent.id>` read a GraphQL resolver's arguments and parent, and
 * `<user.id>` reads a value that a guard set on the request (or client). On HTTP, `<id>` and any bare name that the
 * request lacks read the route parameter. A name that is both, with different values, throws `LockKeyError`.
 * Values are encoded as for `@Locked`.
 *
 * >```ts
 * >@Post('orders/:id/pay')
 * >@UseInterceptors(LockInterceptor.on('order:<params.id>', { wait: '2s' }))
 * >pay() {}
 * >```
 */
export abstract class LockInterceptor implements NestInterceptor {
  /** @internal */
  constructor() {
    if (new.target === LockInterceptor) warnOfMissingKey('LockInterceptor', "'order:<params.id>'");
  }

  abstract intercept(context: ExecutionContext, next: CallHandler): Observable<unknown>;

  /**
   * Creates an interceptor that holds the lock on `key` while the handler runs, for `@UseInterceptors`.
   *
   * @throws LockConfigurationError immediately if the key or an option is invalid
   */
  static on(key: RequestKey, options: LockedOptions = {}): Type<LockInterceptor> {
    const {
      options: lock,
      onBusy,
      onUnavailable,
      atMostMs,
      ...others
    } = splitOptions(interceptorLabel(key), options, key);
    // A new option of `@Locked` does not compile until it is used here too. `createInterceptor` reads `locks`.
    others satisfies Record<Exclude<keyof typeof others, 'locks'>, 'Use this option in LockInterceptor.on'>;
    return createInterceptor(LockInterceptor, key, {
      options,
      lock,
      runnerOf: (service) => runtimeOf(service).calls,
      describe: ({ args }) => ({
        options: lock,
        atMostMs,
        skips: onBusy === 'skip',
        hasOnBusy: onBusy !== undefined,
        whenBusy: (error) => applyFallback(onBusy ?? 'throw', { error, args }),
        outage: onUnavailable && outageHandlerOf(onUnavailable, args),
      }),
    });
  }
}
