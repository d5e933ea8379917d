/** `@OncePerKey`: runs a method once per key and period. */
import { recordDeclaration } from '../../nest/discovery/declared-options.js';
import { recordGuard } from '../../nest/discovery/guard-record.js';
import { methodLabel } from '../../nest/discovery/method-label.js';
import { guardedMethod } from '../../nest/methods/guarded-method.js';
import { invoke } from '../../nest/methods/invoke.js';
import { wrapMethod } from '../../nest/methods/method-wrapper.js';
import { currentHandlerCall } from '../../nest/handlers/handler-call.js';
import { HandlerResponse } from '../../nest/handlers/handler-response.js';
import { injectLockService } from '../../nest/tokens/service-property.js';
import { callGuarded, declareMethod, type DeclaredMethod } from '../call-guarded.js';
import type { GuardedCall } from '../guarded-calls/guarded-call.js';
import { describeKey, type KeyedDecorator } from '../locked.decorator.js';
import { keyOfClass, methodKeys, type KeySource } from '../method-key.js';
import { runtimeFinder } from '../runtime-of.js';
import { OncePolicy, type OncePerKeyOptions } from './once-options.js';
import { onceRuntimeOf } from './once-runtime.js';

const DECORATOR = "@OncePerKey('key', { within: '1h' })";

/**
 * Runs a method once per key: after a successful call, calls with that key do not run for `within`, on any instance. In
 * a tracked transaction, success is the commit; for an Observable or a stream, it is the end.
 *
 * A call that throws or is rolled back frees the key at once, and a crashed one after `ttl`. A call that arrives in the
 * meantime waits for that outcome, and runs if it was a failure. Results are not stored, and a crash between the effect
 * and its marker repeats the work.
 *
 * >```ts
 * >@OncePerKey('webhook:<event.id>', { within: '3d' })
 * >async handle(event: PaymentEvent) {}
 * >```
 *
 * @param key a template as for `@Locked`, or a function of the arguments. Methods with the same key are duplicates of
 *   each other. A lock with the same key is unrelated.
 * @throws LockConfigurationError at class definition if the key or an option is invalid, and at startup if the backend
 *   cannot keep a marker for `within`
 * @throws LockTimeoutError, LockUnavailableError, LockDuplicateError, LockKeyError from the method, whose body does not run
 */
export function OncePerKey(key: string, options: OncePerKeyOptions): MethodDecorator;
/** Derives the key from the arguments and `this`. The function's parameters must match the method's. */
export function OncePerKey<A extends readonly unknown[] = [], T extends object = object>(
  key: string | ((this: T, ...args: A) => string),
  options: OncePerKeyOptions,
  // The last type argument stands for `NoInfer<T>`, as in `Locked`.
): KeyedDecorator<A, [T][T extends unknown ? 0 : never]>;
export function OncePerKey(key: KeySource, options: OncePerKeyOptions): MethodDecorator {
  return (target, property, descriptor) => {
    const site = methodLabel(target, property);
    const method = guardedMethod(DECORATOR, target, property, descriptor, site);
    const policy = new OncePolicy(site, options, key);
    const { lock, locks } = policy;
    const keyFactory = methodKeys(key, method, target, property, site);
    const findRuntime = runtimeFinder(locks, site);
    const runtimeOf: DeclaredMethod['runtimeOf'] = (self) => onceRuntimeOf(findRuntime(self), policy);
    const declared = declareMethod({ decorator: DECORATOR, site, target, property, runtimeOf });
    const subject = describeKey(key);
    const subjectOf = keyOfClass(subject, target, property);
    injectLockService(target, locks);
    recordGuard(target, {
      kind: 'once-per-key',
      property,
      subject,
      ...(subjectOf && { subjectOf }),
      locks,
      lock,
      assertSupported: (traits) => policy.assertSupported(traits),
    });
    recordDeclaration(target, { property, options, key, lock });

    const wrapper = wrapMethod(method, property, (self, args) => {
      const request = currentHandlerCall(site, property);
      const call: GuardedCall = {
        ...policy.describe(args, [site], self),
        site,
        keys: () => keyFactory(args, self),
        request,
        response: () =>
          request ? HandlerResponse.ofCall(request) : HandlerResponse.ofMethod(target, property, args),
        body: () => invoke(declared, method, self, args),
      };
      return callGuarded(declared, call, self, args);
    });
    Object.assign(descriptor, { value: wrapper });
  };
}
