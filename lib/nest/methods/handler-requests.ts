import { LockUnavailableError } from '../../common/errors/errors.js';
import { currentHandlerCall } from '../handlers/handler-call.js';
import { isTickOf } from './handler-ticks.js';

/**
 * Whether a transport has called this scheduled method as its handler. Any other call counts as a tick, because a tick
 * that was taken for a request would run on every instance.
 */
export function isRequest(site: string, property: string | symbol | undefined): boolean {
  if (property === undefined) return false;
  const call = currentHandlerCall(site, property);
  return call !== undefined && !call.isOnlyForResult && !call.hasReturned && !isTickOf(property);
}

/** A request fails where a tick would be skipped, or its client would take it for done. */
export function refusedRequest(site: string, why: string): LockUnavailableError {
  return new LockUnavailableError(`${site} did not run for this request: ${why}.`);
}
