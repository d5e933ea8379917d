import type { CallHandler, ExecutionContext, NestInterceptor } from '@nestjs/common';
import type { ApplicationConfig } from '@nestjs/core';
import { finalize, Observable, Subject, takeUntil } from 'rxjs';
import { RequestScope } from '../core/request-scope.js';
import { isHandlerMethod } from './handler-method.js';
import { trackHandler } from './handler-tracking.js';
import { isStream } from './lock.interceptor.js';
import type { Method } from './method-wrapper.js';
import type { NestProviders } from './nest-providers.js';

const INTERCEPTORS = '__interceptors__';
const SCOPED = Symbol.for('nestjs-interlock.scoped-context');

/** Opens a request scope around all other interceptors, once per request however often it is registered. */
const interceptor: NestInterceptor = {
  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    if (SCOPED in context) return next.handle();
    Reflect.set(context, SCOPED, true);
    return new Observable((subscriber) => {
      const scope = new RequestScope();
      const stop = new Subject<void>();
      let hasResult = false;
      scope.enter(() =>
        next
          .handle()
          .pipe(
            takeUntil(stop),
            finalize(() => void scope.end()),
          )
          .subscribe({
            next: (value) => {
              hasResult = true;
              subscriber.next(value);
              if (subscriber.closed) stop.next();
            },
            error: (error: unknown) => subscriber.error(error),
            complete: () => subscriber.complete(),
          }),
      );
      // Unsubscribing cannot cancel a Promise, and its commit has to finish under the lock.
      return () => {
        if (hasResult || !scope.holdsLocks || isStream(context)) stop.next();
      };
    });
  },
};

/**
 * Prepares the handlers of an application. Call it before Nest binds routes and listeners.
 *
 * @param opensScopes whether each request gets a request scope
 */
export function prepareHandlers(
  config: ApplicationConfig | undefined,
  providers: NestProviders,
  opensScopes: boolean,
): void {
  const globals = config?.getGlobalInterceptors() ?? [];
  // APP_INTERCEPTOR would place it after the interceptors of the root module.
  if (opensScopes && !globals.includes(interceptor)) globals.unshift(interceptor);
  if (opensScopes)
    for (const module of providers.modules.values())
      for (const { subtype, metatype, instance } of [
        ...module.injectables.values(),
        ...module.providers.values(),
      ])
        if (subtype === 'interceptor') trackInterceptor(metatype ?? instance);
  for (const { prototype } of providers) {
    if (!prototype) continue;
    const handlers = trackHandlersOf(prototype);
    if (opensScopes && handlers.length > 0)
      for (const target of [prototype.constructor, ...handlers])
        interceptorsOf(target).forEach(trackInterceptor);
    if (!opensScopes || handlers.every((method) => Reflect.hasMetadata('path', method))) continue;
    // Global interceptors reach neither the microservices of a hybrid application nor the gateways of Nest 11.
    const own = interceptorsOf(prototype.constructor);
    if (!own.includes(interceptor))
      Reflect.defineMetadata(INTERCEPTORS, [interceptor, ...own], prototype.constructor);
  }
}

function trackHandlersOf(prototype: object | null): Method[] {
  if (!prototype || prototype === Object.prototype) return [];
  const handlers = trackHandlersOf(Reflect.getPrototypeOf(prototype));
  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
    if (name === 'constructor' || !isHandlerMethod(value)) continue;
    Reflect.defineProperty(prototype, name, { value: trackHandler(value as Method) });
    handlers.push(value as Method);
  }
  return handlers;
}

function interceptorsOf(target: object): readonly unknown[] {
  return (Reflect.getMetadata(INTERCEPTORS, target) ?? []) as readonly unknown[];
}

/** An async interceptor goes on to commit after an outer timeout has responded, so the scope waits for it too. */
function trackInterceptor(given: unknown): void {
  const target = Object(typeof given === 'function' ? given.prototype : given) as object;
  const method: unknown = Reflect.get(target, 'intercept');
  if (given !== interceptor && typeof method === 'function')
    Reflect.set(target, 'intercept', trackHandler(method as Method));
}
