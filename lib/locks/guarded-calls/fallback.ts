/** The options that replace the result of a call that did not run: `onBusy`, `onUnavailable` and `onDuplicate`. */
import { LockConfigurationError, show, type LockUnavailableError } from '../../common/errors/errors.js';
import type { AcquireFailure } from '../../core/acquire/acquire-failure.js';
import { BackendError } from '../../spi/backend-error.js';

/** Rejects with the error, resolves with undefined, or lets a function decide. */
export type Fallback<Call> = 'throw' | 'skip' | ((call: Call) => unknown);

/** The result that an option such as `onUnavailable` adds to those of a call, given its word or its function's result. */
export type FallbackResult<Word, Returned> = [Returned] extends [never]
  ? Word extends 'skip'
    ? undefined
    : never
  : Awaited<Returned>;

/** The argument of an `onUnavailable` callback. */
export interface UnavailableCall {
  /** The error that the call would have thrown. */
  readonly error: LockUnavailableError;
  /** The arguments of the method that did not run. */
  readonly args: readonly unknown[];
}

/** The behaviour of a call when the lock server is down. */
export type OnUnavailable = Fallback<UnavailableCall>;

/**
 * @param option names the option and its site
 * @throws LockConfigurationError if the value is neither undefined, a function nor one of the words
 */
export function checkFallback(option: string, value: unknown, words = ['throw', 'skip']): void {
  if (value === undefined || typeof value === 'function' || words.some((word) => word === value)) return;
  const expected = words.map((word) => `'${word}'`).join(', ');
  throw new LockConfigurationError(`${option} is ${show(value)}; expected ${expected} or a function.`);
}

/** @param self the object of a decorated method, which a function receives as `this` */
export function applyFallback<Call extends { readonly error: Error }>(
  fallback: Fallback<Call>,
  call: Call,
  self?: unknown,
): unknown {
  if (fallback === 'throw') throw call.error;
  return fallback === 'skip' ? undefined : fallback.call(self, call);
}

/** False for a shutdown, and for a failure that no retry can fix, which a fallback would hide forever. */
export function isOutage({ verdict }: AcquireFailure): boolean {
  return verdict.kind === 'unavailable' && !(verdict.error instanceof BackendError && verdict.error.isFinal);
}
