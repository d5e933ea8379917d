import { findRequestScope } from '../../core/boundaries/request-scope.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { currentRoute } from '../handlers/route-calls.js';
import { runStorage } from './run-storage.js';

/**
 * Returns a Promise that never settles, for a call that the drain before an unhandled signal would refuse. The workers of
 * other libraries go on during that drain, and would complete or fail their whole backlog with such refusals. If the call
 * is still open when the process ends, its job is delivered again. A run, a route and a consumer of this package learn of
 * a refusal, so they get undefined.
 */
export function stallUntilExit({ shutdown }: RuntimeContext): Promise<never> | undefined {
  if (!shutdown.endsProcess) return undefined;
  const isTold = runStorage.getStore()?.isOpen || currentRoute()?.isOpen || findRequestScope()?.onSkip;
  return isTold ? undefined : new Promise(() => undefined);
}
