/** Creates the classes of `LockInterceptor.on` and `OncePerKeyInterceptor.on`. */
import {
  Inject,
  Injectable,
  mixin,
  Optional,
  type CallHandler,
  type ExecutionContext,
  type NestInterceptor,
  type Type,
} from '@nestjs/common';
import { defer, finalize, mergeMap, Observable, of } from 'rxjs';
import { LockConfigurationError } from '../../common/errors/errors.js';
import { declaresObservable } from '../../nest/methods/observable-results.js';
import { needsSubscriber } from '../../core/lease/lazy-result.js';
import { WarnOnce } from '../../common/errors/warn-once.js';
import type { GuardOptions } from '../../core/input/options.js';
import type { GuardedCall } from './guarded-call.js';
import type { GuardedCallRunner, RuntimeOwner } from '../service-runtime.js';
import { lockServiceToken } from '../../nest/tokens/lock.tokens.js';
import { recordLockInterceptor } from '../../nest/discovery/interceptor-record.js';
import { isObserved } from '../../nest/internals/handler-hook.js';
import { replayMissedMessages } from '../../nest/internals/grpc.js';
import { handlerCallOf, isStreamingCall, type HandlerCall } from '../../nest/handlers/handler-call.js';
import { HandlerResponse, disconnectSignal } from '../../nest/handlers/handler-response.js';
import { recordDeclaration } from '../../nest/discovery/declared-options.js';
import { withFallback } from '../../nest/tokens/service-fallback.js';
import { dropEarlierReply } from '../../nest/streams/producer.js';
import { handlerName, requestKeys, type RequestKey } from './request-keys.js';
import { warnOfReturnedFunction } from '../../nest/methods/returned-function.js';
import { nestLogSink } from '../../nest/logging/log-sink.js';

/** The parts in which the interceptors differ. */
export interface InterceptorKind {
  /** As the user wrote them. */
  readonly options: { readonly locks?: string | undefined };
  readonly lock: GuardOptions;
  readonly runnerOf: (service: RuntimeOwner) => GuardedCallRunner;
  /** Returns the parts of a call that the options determine. */
  readonly describe: (request: HandlerCall) => Omit<GuardedCall, 'site' | 'keys' | 'body'>;
}

interface Interceptor extends NestInterceptor {
  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown>;
}

export function interceptorLabel(key: RequestKey): string {
  return `the interceptor on ${typeof key === 'function' ? 'a key function' : JSON.stringify(key)}`;
}

/**
 * Reports a base class that is bound in place of the result of its `on`. Nest instantiates it wherever it is bound, and
 * then ignores or refuses it, depending on the version.
 */
export function warnOfMissingKey(name: string, exampleArguments: string): void {
  nestLogSink('LockService').warn(
    `${name} is bound without a key, so it protects nothing. Write ${name}.on(${exampleArguments}) in its place.`,
  );
}

/** @throws LockConfigurationError if the key is invalid */
export function createInterceptor(
  base: abstract new () => Interceptor,
  key: RequestKey,
  { options, lock, runnerOf, describe }: InterceptorKind,
): Type<Interceptor> {
  const site = interceptorLabel(key);
  const { locks } = options;
  const keyFactory = requestKeys(key, site);

  @Injectable()
  class ConfiguredLockInterceptor extends base {
    private readonly warned = new WarnOnce();

    constructor(@Optional() @Inject(lockServiceToken(locks)) private readonly service?: RuntimeOwner) {
      super();
      // fails the startup if the service cannot run these calls
      if (service) runnerOf(service);
    }

    override intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
      const service = withFallback('locks', this.service, this) as RuntimeOwner | undefined;
      if (!service) throw missingServiceError(locks);
      const handler = handlerName(context);
      if (!isObserved(context)) this.warnOnce(unobservedWarning(handler));
      const request = handlerCallOf(context);
      dropEarlierReply(request);
      const call: GuardedCall = {
        ...describe(request),
        site: handler,
        keys: () => keyFactory(context, (message) => this.warnOnce(message)),
        handler: context.getHandler(),
        request,
        response: () => HandlerResponse.ofCall(request),
        disconnected: disconnectSignal(request),
        body: () => {
          replayMissedMessages(request.args[0]);
          return next.handle().pipe(
            mergeMap((value: unknown) => {
              if (lock.holdUntil !== 'request') warnOfReturnedFunction('its interceptor', handler, value);
              return spanningInnerWork(value);
            }),
          );
        },
      };
      return runnerOf(service).observe(call, !isCancellable(request));
    }

    private warnOnce(message: string): void {
      if (this.warned.markIfNew(message)) nestLogSink('LockService').warn(message);
    }
  }
  recordLockInterceptor(ConfiguredLockInterceptor.prototype, lock);
  const declaration = { property: 'intercept', options, key, lock, enhancer: site };
  recordDeclaration(ConfiguredLockInterceptor.prototype, declaration);
  return mixin(ConfiguredLockInterceptor);
}

/** Emits the value. If that is an Observable which an outer interceptor flattens, completes only when it has ended. */
function spanningInnerWork(value: unknown): Observable<unknown> {
  if (!needsSubscriber(value)) return of(value);
  return new Observable((subscriber) => {
    let isSubscribed = false;
    subscriber.next(
      defer(() => {
        isSubscribed = true;
        return value.pipe(finalize(() => subscriber.complete()));
      }),
    );
    if (!isSubscribed) subscriber.complete();
  });
}

/** Whether unsubscribing stops the handler: true for an Observable, false for a Promise. */
function isCancellable(call: HandlerCall): boolean {
  return declaresObservable(call.prototype, call.property) || isStreamingCall(call);
}

function unobservedWarning(handler: string): string {
  return `LockInterceptor cannot observe ${handler}, so a timeout interceptor after it releases the lock while the handler still runs, and holdUntil: 'request' fails. Its transport probably uses a second copy of @nestjs/core: check with "npm ls @nestjs/core", then run "npm dedupe".`;
}

function missingServiceError(name: string | undefined): LockConfigurationError {
  const module = name === undefined ? 'LockModule.forRoot()' : `LockModule.forRoot({ name: '${name}' })`;
  return new LockConfigurationError(
    `A handler is guarded by LockInterceptor, but there is no lock service for it: import ${module}, or LockTestingModule in a test, or call passThroughByDefault() in the setup file of your tests. Nothing has run.`,
  );
}
