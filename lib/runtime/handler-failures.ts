import { LockUnavailableError } from '../common/errors/errors.js';
import { isLeaseAbort } from '../core/lease/lease-aborts.js';
import type { HandlerFailure } from '../core/telemetry/events.js';
import type { RuntimeContext } from './runtime-context.js';

/**
 * Emits `handler-failed` for an error that user code has thrown in the background. The caller logs it, and leaves out the
 * abort of the handler's own signal.
 */
export function emitHandlerFailure({ events, shutdown }: RuntimeContext, failure: HandlerFailure): void {
  const { error } = failure;
  // A shutdown cancels the waits for locks, which is no fault of the handler that was waiting.
  const isRefused = shutdown.closing.aborted && error instanceof LockUnavailableError;
  if (events.observed && !isRefused && !isLeaseAbort(error))
    events.alert({ type: 'handler-failed', ...failure });
}
