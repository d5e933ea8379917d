/** `@Locked`: runs a method while holding a lock. */
import { currentLease } from '../core/context/context.js';
import type { GuardOptions } from '../core/input/options.js';
import {
  outageHandlerOf,
  splitOptions,
  type GuardedCall,
  type LockedOptions,
} from './invocation/guarded-call.js';
import { applyFallback } from './invocation/fallback.js';
import { hasClaimedRuns, recordGuard } from '../nest/discovery/guard-record.js';
import { callGuarded, type DeclaredMethod } from './call-guarded.js';
import { guardedMethod } from '../nest/invocation/guarded-method.js';
import { isRequest } from '../nest/invocation/handler-requests.js';
import { returnsObservable } from '../nest/invocation/late-observable.js';
import { keyOfClass, methodKeys, type KeySource } from './method-key.js';
import { wrapMethod } from '../nest/invocation/method-wrapper.js';
import { scheduleOfMethod } from '../nest/internals/schedule.js';
import { currentHandlerCall } from '../nest/requests/handler-call.js';
import { HandlerResponse } from '../nest/requests/handler-response.js';
import { injectLockService, serviceOf } from '../nest/tokens/service-property.js';
import { methodLabel } from '../nest/discovery/method-label.js';
import { invoke } from '../nest/invocation/invoke.js';
import type { JobTracker } from '../nest/invocation/job-tracker.js';
import { jobRuntimeToken } from '../nest/tokens/lock.tokens.js';
import { runtimeFinder } from './runtime-of.js';
import { recordDeclaration } from '../nest/discovery/declared-options.js';

const DECORATOR = "@Locked('key')";

/**
 * Rejects a method whose arguments do not fit a key function of A. TypeScript then infers P as its constraint
 * and accepts it, because method parameters are bivariant. Unlike an inferred tuple, the constraint is
 * readonly.
 */
type Fits<P extends readonly unknown[], A extends readonly unknown[]> = A extends readonly []
  ? unknown
  : P extends unknown[]
    ? unknown
    : 'The arguments of the method do not fit the function that makes its key.';

/** A decorator for methods whose arguments fit a key function. */
export type KeyedDecorator<A extends readonly unknown[], T extends object> = {
  <P extends readonly [...A, ...unknown[]], R>(
    target: T,
    property: string | symbol,
    descriptor: TypedPropertyDescriptor<(...args: P) => R> & Fits<P, A>,
  ): void;
  /** Never called. TypeScript compares overloads more loosely, so `applyDecorators` accepts this type. */
  (nothing: never): void;
};

/**
 * Runs a method while holding a lock, on one instance at a time. On any method of a provider, controller,
 * gateway or message handler; above or below its other decorators. The lock has to outlast the commit of a
 * transaction: `strict: true` ensures that. Otherwise put it above a decorator that opens one, and set
 * `holdUntil: 'request'` if an interceptor or a caller does.
 *
 * The decorated method returns a Promise, or an Observable if declared so. Each
 * subscription acquires the lock and releases it on completion, error or unsubscription. Work that outlasts its
 * request's timeout or disconnect keeps the lock. A returned stream keeps it until it has been read, or has no reader.
 *
 * On scheduled methods the defaults are `wait: 0` and `onBusy: 'skip'`. With `@OncePerTick` above they are `wait: Infinity`
 * and `onBusy: 'throw'`: the tick is already claimed, so no other instance will run it.
 *
 * @param key a template like `'order:<order.id>'`, a list of templates (all are locked, or none), or a function
 *   of the arguments. In a template, `<name>` is the parameter of that name or marked `@KeyParam('name')`,
 *   `<0>` the first one, and `<name.path>` a property of it; `<class>` is the name of the instance's class, and
 *   `<this.name>` a property of the instance. `@Locked('seat:<id>')` and `locks.acquire('seat:' + id)`
 *   are the same lock. The last placeholder's value is used verbatim; in earlier ones, `%`, `:`, `/` and the
 *   separator characters are percent-encoded.
 * @throws LockConfigurationError at class definition, if the key or an option is invalid
 * @throws LockTimeoutError, LockUnavailableError, LockKeyError from the method, before its body runs
 *
 * @example
 * @Locked('seat:<seatId>', { wait: '2s' })
 * async sell(seatId: string, buyer: Buyer) {}
 */
export function Locked(key: string | readonly string[], options?: LockedOptions): MethodDecorator;
/** Derives the key from the arguments and `this`. The function's parameters must match the method's. */
export function Locked<A extends readonly unknown[] = [], T extends object = object>(
  key: KeySource<A, T>,
  options?: LockedOptions,
): KeyedDecorator<A, [T][T extends unknown ? 0 : never]>;
export function Locked(key: KeySource, options: LockedOptions = {}): MethodDecorator {
  return (target, property, descriptor) => {
    const site = methodLabel(target, property);
    const method = guardedMethod(DECORATOR, target, descriptor, site);
    const { options: lock, onBusy, onUnavailable, locks, atMostMs } = splitOptions(site, options, key);
    const keyFactory = methodKeys(key, method, target, property, site);
    const declared: DeclaredMethod = {
      decorator: DECORATOR,
      site,
      lazy: 'hold',
      isObservable: returnsObservable(method, target, property),
      runtimeOf: runtimeFinder(locks, site),
    };
    injectLockService(target, locks);
    const subject = describeKey(key);
    const subjectOf = keyOfClass(subject, target, property);
    recordGuard(target, {
      kind: 'locked',
      property,
      subject,
      ...(subjectOf && { subjectOf }),
      locks,
      lock,
      atMostMs,
    });
    recordDeclaration(target, { property, options, key, lock });

    const wrapper = wrapMethod(method, property, (self, args) => {
      const timer = scheduleOfMethod(wrapper, self, property);
      // a request gets the defaults of any handler, or a busy lock would answer it with nothing done
      const schedule = timer && !isRequest(self, property) ? timer : undefined;
      // also checks the declaring class, because a scheduled override may call this method
      const isClaimed =
        schedule !== undefined && [self, target].some((owner) => hasClaimedRuns(owner, property));
      const busy = onBusy ?? (schedule && !isClaimed ? 'skip' : 'throw');
      const call: GuardedCall = {
        site,
        skips: busy === 'skip',
        hasOnBusy: onBusy !== undefined,
        keys: () => keyFactory(args, self),
        options: schedule && lock.wait === undefined ? withJobWait(lock, isClaimed) : lock,
        atMostMs,
        jobs: schedule && (serviceOf(self, jobRuntimeToken(locks)) as JobTracker | undefined),
        body: () => invoke(declared, method, self, args),
        request: currentHandlerCall(site, property),
        response: () => HandlerResponse.ofMethod(target, property, args),
        whenBusy: (error) => applyFallback(busy, { error, args }, self),
        outage: onUnavailable && outageHandlerOf(onUnavailable, args, self),
      };
      return callGuarded(
        declared,
        call,
        self,
        args,
        schedule && { site, self, property, guard: wrapper, schedule },
      );
    });
    Object.assign(descriptor, { value: wrapper });
  };
}

/** No other instance will execute a claimed run, so it waits indefinitely, or until the claim's `atMost`. */
function withJobWait(lock: GuardOptions, isClaimed: boolean): GuardOptions {
  if (!isClaimed) return { ...lock, wait: 0 };
  const signal = lock.signal ?? currentLease()?.signal;
  return { ...lock, wait: Infinity, ...(signal && { signal }) };
}

export function describeKey(key: unknown): string {
  return typeof key === 'function' ? 'a function of the arguments' : [key].flat().join(', ');
}
