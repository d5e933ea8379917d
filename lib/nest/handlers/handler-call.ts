/** Tells a decorator which request it serves. An interceptor learns that from its execution context. */
import type { ExecutionContext } from '@nestjs/common';
import { sharedSlot } from '../../common/async/async-storage.js';
import type { RequestScope } from '../../core/boundaries/request-scope.js';
import { inheritedLabels } from '../discovery/method-label.js';
import { propertyOf } from '../discovery/method-property.js';
import { hasResponseStream } from '../internals/grpc.js';
import { isSseHandler } from '../internals/handler-metadata.js';

/** A transport's call of a handler. Shared between loaded copies of this package. */
export interface HandlerCall {
  /** Nest's context type: `http`, `graphql`, `rpc`, `ws`, or that of another library. */
  readonly type: unknown;
  /** The transport's arguments, such as the request and the response, whichever parameters the handler has. */
  readonly args: readonly unknown[];
  readonly prototype: object;
  readonly method: object;
  readonly property: string;
  /** Set if the call is in the async context only so that a decorator can recognize a result that Nest consumes. */
  isOnlyForResult?: boolean;
  /** Set once the handler has returned. A timer that it has started still finds the call in its async context. */
  hasReturned?: boolean;
  /** The request's boundary, unless it has none or only a latent one. */
  scope?: RequestScope | undefined;
  /** The decorators of the handler that have been called so far. */
  guards?: object[];
}

const storage = sharedSlot<HandlerCall>('handler-call');

const ARE_OBSERVED = Symbol.for('nestjs-interlock.observes-handlers');

export function noteHandlersObserved(): void {
  Reflect.set(globalThis, ARE_OBSERVED, true);
}

/** Whether each guarded handler in this process finds its call in the async context. */
export function areHandlersObserved(): boolean {
  return ARE_OBSERVED in globalThis;
}

export function runAsHandler<T>(call: HandlerCall, handler: () => T): T {
  return storage.run(call, handler);
}

/** Returns the current call only if the method with this label is its handler, not for a method that the handler calls. */
export function currentHandlerCall(site: string, property: string | symbol): HandlerCall | undefined {
  const call = storage.getStore();
  return call?.property === property && inheritedLabels(call.prototype, property).includes(site)
    ? call
    : undefined;
}

/** Whether the method is the running handler. If foreign wrappers hide its name, any method of its class may be. */
export function isRunningHandler(self: object, property: string | symbol): boolean {
  const call = storage.getStore();
  if (!call || call.prototype !== Object.getPrototypeOf(self)) return false;
  return call.property === property || !(call.property in self);
}

/** Like {@link currentHandlerCall}, for a caller that knows only the label. */
export function handlerCallAt(site: string): HandlerCall | undefined {
  const call = storage.getStore();
  return call && currentHandlerCall(site, call.property);
}

export function handlerCallOf(context: ExecutionContext): HandlerCall {
  const method = context.getHandler();
  const prototype = context.getClass().prototype as object;
  // The context in a user's unit test may be a partial mock.
  const args = context.getArgs?.() ?? [];
  return { type: context.getType(), args, prototype, method, property: propertyOf(prototype, method) };
}

/** Whether the handler serves server-sent events or a gRPC response stream. */
export function isStreamingCall({ type, method, args }: HandlerCall): boolean {
  return type === 'rpc' ? hasResponseStream(args[2] ?? args[0]) : isSseHandler(method);
}
