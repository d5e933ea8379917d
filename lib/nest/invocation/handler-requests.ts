import { LockUnavailableError } from '../../common/errors.js';
import { isHandlerMethod } from '../internals/handler-metadata.js';
import { methodOf } from '../internals/schedule.js';
import { isTickOf } from './handler-ticks.js';

/**
 * Whether the caller serves a request to a scheduled method that is also a handler, of any transport. Only the timers
 * mark their calls, so a direct call of such a method counts as a request too.
 */
export function isRequest(self: object, property: string | symbol | undefined): boolean {
  if (property === undefined) return false;
  const method = methodOf(self, property);
  // a tick is marked with the function's name if a proxy around the provider hides its property
  return isHandlerMethod(method) && !isTickOf(property) && !isTickOf((method as () => unknown).name);
}

/** A request fails where a tick would be skipped, or its client would take it for done. */
export function refusedRequest(site: string, why: string): LockUnavailableError {
  return new LockUnavailableError(`${site} did not run for this request: ${why}.`);
}
