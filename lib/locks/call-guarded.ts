/** Chooses the form in which a method with `@Locked` or `@OncePerKey` returns its result. */
import { defer } from 'rxjs';
import { rejecting } from '../core/acquire/acquire-failure.js';
import { isRequestStream } from '../nest/internals/grpc.js';
import type { ScheduledCall } from '../nest/internals/schedule.js';
import { lateObservable } from '../nest/invocation/late-observable.js';
import { runWithDeferredRelease } from './invocation/deferred-release.js';
import type { GuardedCall } from './invocation/guarded-call.js';
import type { ServiceRuntime } from './service-runtime.js';

/**
 * Returns an Observable, a Promise, or one that is both. Never throws, not even if `runtime` does.
 *
 * @param isObservable whether the declared return type is Observable; undefined if it is unknown
 */
export function callGuarded(
  runtime: () => Pick<ServiceRuntime, 'calls' | 'context'>,
  call: GuardedCall,
  isObservable: boolean | undefined,
  args: readonly unknown[],
  scheduled?: ScheduledCall,
): unknown {
  // Unless it gets a Promise, `@GrpcStreamMethod` delivers its messages at once, before the method has its lock.
  if (isObservable && !isRequestStream(args[0])) return defer(() => runtime().calls.observe(call));
  const result = rejecting(() => runWithDeferredRelease(runtime(), call, scheduled));
  return isObservable === false ? result : lateObservable(result);
}
