import { isObservable, type Connectable } from 'rxjs';
import { LockConfigurationError, show } from '../../common/errors.js';
import type { Method } from './method-wrapper.js';

/**
 * The method that a decorator stands on.
 *
 * @param decorator how it is written: `@Locked('key')`
 * @throws LockConfigurationError when it is none that could be guarded
 */
export function guardedMethod(
  decorator: string,
  target: object,
  descriptor: { readonly value?: unknown } | undefined,
  site: string,
): Method {
  const name = nameOf(decorator);
  const value = descriptor?.value;
  if (typeof value !== 'function') {
    throw new LockConfigurationError(
      `${name} is on ${site}, which is ${show(value)}; put it on a method, with parentheses: ${decorator}.`,
    );
  }
  if (typeof target === 'function') {
    throw new LockConfigurationError(
      `${name} is on ${site}, but Nest injects services only into instances; make it an instance method, or use ${byHand(name)}.`,
    );
  }
  refuseGenerator(decorator, value, site);
  return value as Method;
}

/** Its work would begin when somebody iterates, long after the lock was given back. */
export function refuseGenerator<T>(decorator: string, value: T, site: string): T {
  if (typeof value !== 'object' && typeof value !== 'function') return value;
  if (!/Generator/.test(Object.prototype.toString.call(value)) && !isAsyncGenerator(value)) return value;
  throw new LockConfigurationError(
    `${nameOf(decorator)} is on ${site}, but a generator runs only when it is iterated, after the lock is released; return a Promise instead.`,
  );
}

/**
 * Of those that were compiled for engines without them, as TypeScript does below ES2018: an object with three functions of
 * its own that take a value each. Rows of databases, events and subscriptions can be iterated as well, but they are there
 * without that, and nobody sends them anything by `next`.
 */
function isAsyncGenerator(value: unknown): boolean {
  const object = Object(value) as Partial<AsyncGenerator>;
  if (typeof object[Symbol.asyncIterator] !== 'function') return false;
  return ['next', 'throw', 'return'].every((name) => {
    const step: unknown = Object.getOwnPropertyDescriptor(object, name)?.value;
    return typeof step === 'function' && step.length === 1;
  });
}

/** The same of an Observable, where nobody would subscribe to it under the guard. */
export function refuseLazy<T>(decorator: string, value: T, site: string): T {
  if (!isObservable(value)) return refuseGenerator(decorator, value, site);
  if (isConnectable(value)) return value;
  throw new LockConfigurationError(
    `${nameOf(decorator)} is on ${site}, but an Observable runs only when it is subscribed to, after the guard has ended; return a Promise instead.`,
  );
}

/** Those work without subscribers, like what `emit()` of a client of `@nestjs/microservices` returns: it is on its way. */
function isConnectable(value: object): boolean {
  return typeof (value as Partial<Connectable<unknown>>).connect === 'function';
}

function nameOf(decorator: string): string {
  return decorator.replace(/\(.*$/, '');
}

function byHand(name: string): string {
  return name === '@Locked' ? 'LockService.using' : 'LockService and LeaderService';
}
