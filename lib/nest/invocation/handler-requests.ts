import { LockUnavailableError } from '../../common/errors.js';
import { isHandlerMethod } from '../internals/handler-metadata.js';
import { methodOf } from '../internals/schedule.js';
import { isTickOf } from './handler-ticks.js';

/**
 * Whether the caller serves a request to a scheduled method that is also a handler, of any transport. Only the timers
 * mark their calls, so a direct call of such a method counts as a request too.
 */
export function isRequest(self: object, property: string | symbol | undefined): boolean {
  return property !== undefined && isHandlerMethod(methodOf(self, property)) && !isTickOf(property);
}

/** A request fails where a tick would be skipped, or its client would take it for done. */
export function refusedRequest(site: string, why: string): LockUnavailableError {
  return new LockUnavailableError(`${site} did not run for this request: ${why}.`);
}
