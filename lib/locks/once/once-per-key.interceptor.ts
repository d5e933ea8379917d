/** An interceptor that runs a handler once per key of the request. */
import type { CallHandler, ExecutionContext, NestInterceptor, Type } from '@nestjs/common';
import type { Observable } from 'rxjs';
import { inheritedLabels } from '../../nest/discovery/method-label.js';
import {
  createInterceptor,
  interceptorLabel,
  warnOfMissingKey,
} from '../guarded-calls/interceptor-factory.js';
import { OncePolicy, type OncePerKeyOptions } from './once-options.js';
import { onceRuntimeOf } from './once-runtime.js';
import { runtimeOf } from '../runtime-of.js';

/**
 * Like `@OncePerKey`, for keys that come from the request. Its templates are those of `LockInterceptor`. A call has
 * succeeded when the handler has, and the tracked transactions around it have committed. A handler that outlasts a
 * timeout keeps the key, and its own outcome counts.
 *
 * >```ts
 * >@Post('checkout')
 * >@UseInterceptors(OncePerKeyInterceptor.on('checkout:<user.id>:<body.cartId>', { within: '10m', onDuplicate: 'throw' }))
 * >checkout() {}
 * >```
 */
export abstract class OncePerKeyInterceptor implements NestInterceptor {
  /** @internal */
  constructor() {
    if (new.target === OncePerKeyInterceptor)
      warnOfMissingKey('OncePerKeyInterceptor', "'event:<body.id>', { within: '1d' }");
  }

  abstract intercept(context: ExecutionContext, next: CallHandler): Observable<unknown>;

  /**
   * Creates an interceptor for `@UseInterceptors`.
   *
   * @throws LockConfigurationError immediately if the key or an option is invalid, and at startup if the backend cannot
   *   keep a marker for `within`
   */
  static on(
    key: string | ((context: ExecutionContext) => string),
    options: OncePerKeyOptions,
  ): Type<OncePerKeyInterceptor> {
    const policy = new OncePolicy(interceptorLabel(key), options, key);
    return createInterceptor(OncePerKeyInterceptor, key, {
      lock: policy.lock,
      options,
      runnerOf: (service) => onceRuntimeOf(runtimeOf(service), policy).calls,
      describe: ({ args, prototype, property }) =>
        policy.describe(args, inheritedLabels(prototype, property)),
    });
  }
}
