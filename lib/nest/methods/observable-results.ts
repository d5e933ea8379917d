/**
 * The rule for a guarded method that returns an Observable. If it declares that type, its call returns an Observable.
 * Any other call returns a Promise, and may resolve with an Observable only if that is certain to get a subscriber.
 */
import { from, isObservable, mergeMap, Observable, of } from 'rxjs';
import { sharedSlot } from '../../common/async/async-storage.js';
import { LockConfigurationError } from '../../common/errors/errors.js';
import { inheritedLabels } from '../discovery/method-label.js';
import { areHandlersObserved, isRunningHandler } from '../handlers/handler-call.js';
import { isFieldResolver } from '../internals/graphql.js';
import { isHandlerMethod } from '../internals/handler-metadata.js';
import { methodOf } from '../internals/schedule.js';
import { nestLogSink } from '../logging/log-sink.js';

const RETURN_TYPE = 'design:returntype';

/** The label of the method that this package calls as a handler, as it does for `@Consumes`. */
const consumedMethod = sharedSlot<string>('consumed-method');
const loggedErrors = new WeakSet<Error>();

/** A decorated method. */
export interface MethodDeclaration {
  /** The prototype that declares the method. */
  readonly target: object;
  readonly property: string | symbol;
  /** Its name in messages, such as `Seats.sell`. */
  readonly site: string;
}

/** The class may be that of another copy of RxJS. A subclass does not count, because a guard cannot return one. */
export function declaresObservable(target: object, property: string | symbol): boolean {
  const type: unknown = Reflect.getMetadata(RETURN_TYPE, target, property);
  if (type === Observable) return true;
  const prototype: unknown = typeof type === 'function' && type.prototype;
  return isObservable(prototype) && !isObservable(Object.getPrototypeOf(prototype));
}

/** Calls a method for a caller that will subscribe to its result. */
export function callAsConsumer(site: string, call: () => unknown): unknown {
  return consumedMethod.run(site, call);
}

/**
 * Call in the async context of a method that has returned an Observable without declaring one.
 *
 * @throws LockConfigurationError unless Nest or this package has called it as a handler, and so will subscribe
 */
export function assertHandlerResult(method: MethodDeclaration, self: object): void {
  if (isCalledAsHandler(method, self)) return;
  const { target, property, site } = method;
  const remedy = Reflect.hasMetadata(RETURN_TYPE, target, property)
    ? 'Declare the return type Observable on a method that is not async, and import that class without `type`. Or await lastValueFrom() inside the method.'
    : 'Its compiler emits no decorator metadata, so a declared return type is not visible. Compile with emitDecoratorMetadata, which esbuild ignores, and declare the return type Observable. Or await lastValueFrom() inside the method.';
  const error = new LockConfigurationError(
    `${site} is guarded and returned an Observable without declaring that type. Nothing has subscribed to it. ${remedy}`,
  );
  nestLogSink('LockService').error(error.message);
  throw asLogged(error);
}

/** Marks an error for {@link handledIfLogged}. */
export function asLogged(error: Error): Error {
  loggedErrors.add(error);
  return error;
}

/**
 * Returns the error of a call. A caller that expects an Observable never awaits the call's Promise, so the rejection of
 * {@link assertHandlerResult} would end the process. It is logged instead, and marked as handled here.
 */
export function handledIfLogged(call: Promise<unknown>, error: Error): Error {
  if (loggedErrors.has(error)) call.catch(() => undefined);
  return error;
}

function isCalledAsHandler({ property, site }: MethodDeclaration, self: object): boolean {
  const consumed = consumedMethod.getStore();
  const labels = [site, ...inheritedLabels(Object.getPrototypeOf(self) as object, property)];
  if (consumed !== undefined && labels.includes(consumed)) return true;
  if (areHandlersObserved()) return isRunningHandler(self, property);
  // Without request tracking, a direct call of a handler looks like Nest's.
  const method = methodOf(self, property);
  return isHandlerMethod(method) || isFieldResolver(Object(method) as object);
}

/** Returns the result of a method that declares an Observable as one, although it may have been wrapped in a Promise. */
export function flattened(result: unknown): Observable<unknown> {
  if (isObservable(result)) return result;
  return from(Promise.resolve(result)).pipe(mergeMap((value) => (isObservable(value) ? value : of(value))));
}
