/** Rejects methods and results that a decorator cannot guard. */
import { needsSubscriber } from '../../core/lease/lazy-result.js';
import { LockConfigurationError } from '../../common/errors/errors.js';
import { isObject } from '../../common/reflection.js';
import type { Method } from './method-wrapper.js';

interface Descriptor {
  readonly value?: unknown;
}

/**
 * Returns the decorated method.
 *
 * @param decorator its usage, for messages: `@Locked('key')`
 * @throws LockConfigurationError if it cannot be guarded
 */
export function guardedMethod(
  decorator: string,
  target: object,
  property: string | symbol,
  descriptor: Descriptor | undefined,
  site: string,
): Method {
  const name = nameOf(decorator);
  refuseClass(name, target, descriptor, site);
  const value = decoratedValue(target, property, descriptor);
  if (typeof value !== 'function') {
    throw new LockConfigurationError(
      `${name} is on ${site}, which is not a method; put it on a method, with parentheses: ${decorator}.`,
    );
  }
  if (typeof target === 'function') {
    throw new LockConfigurationError(
      `${name} is on ${site}, but Nest injects services only into instances; make it an instance method, or use ${imperativeApiFor(name)}.`,
    );
  }
  refuseGenerator(decorator, value, site);
  return value as Method;
}

/**
 * The value that a decorator is applied to. A decorator below it may have returned `{}`, as the usual mock of
 * `@Transactional()` does, which leaves the declared method in place.
 */
export function decoratedValue(
  target: object,
  property: string | symbol,
  descriptor: Descriptor | undefined,
): unknown {
  const isEmpty = isObject(descriptor) && !['value', 'get', 'set'].some((name) => name in descriptor);
  return (isEmpty ? Reflect.getOwnPropertyDescriptor(target, property) : descriptor)?.value;
}

/** @throws LockConfigurationError if a method decorator is on a class or a static field, which have no descriptor */
export function refuseClass(
  name: string,
  target: object,
  descriptor: object | undefined,
  site: string,
): void {
  if (typeof target !== 'function' || descriptor !== undefined) return;
  throw new LockConfigurationError(
    `${name} is on ${site}, but it applies only to methods; put it on each instance method that needs it.`,
  );
}

/** A generator would run only when iterated, after the lock is released. */
export function refuseGenerator<T>(decorator: string, value: T, site: string): T {
  if (typeof value !== 'object' && typeof value !== 'function') return value;
  if (!/Generator/.test(Object.prototype.toString.call(value)) && !isAsyncGenerator(value)) return value;
  throw new LockConfigurationError(
    `${nameOf(decorator)} is on ${site}, but a generator runs only when it is iterated, after the lock is released; return a Promise instead.`,
  );
}

/**
 * Detects async generators that TypeScript compiled for targets below ES2018: objects with own unary `next`, `throw`
 * and `return`. Database cursors, event iterators and subscriptions do not match; they run without being iterated, and
 * their `next` takes no value.
 */
function isAsyncGenerator(value: unknown): boolean {
  const object = Object(value) as Partial<AsyncGenerator>;
  if (typeof object[Symbol.asyncIterator] !== 'function') return false;
  return ['next', 'throw', 'return'].every((name) => {
    const step: unknown = Object.getOwnPropertyDescriptor(object, name)?.value;
    return typeof step === 'function' && step.length === 1;
  });
}

/** Also rejects a cold Observable, for guards that do not subscribe to it. */
export function refuseLazy<T>(decorator: string, value: T, site: string): T {
  if (!needsSubscriber(value)) return refuseGenerator(decorator, value, site);
  throw new LockConfigurationError(
    `${nameOf(decorator)} is on ${site}, but an Observable runs only when it is subscribed to, after the decorated call has ended; return a Promise instead.`,
  );
}

function nameOf(decorator: string): string {
  return decorator.replace(/\(.*$/, '');
}

function imperativeApiFor(name: string): string {
  return name === '@Locked' ? 'LockService.using' : 'LockService and LeaderService';
}
