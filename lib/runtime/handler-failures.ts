import type { HandlerFailure } from '../core/telemetry/events.js';
import type { RuntimeContext } from './runtime-context.js';

/** Emits `handler-failed` for an error that user code has thrown in the background. The caller logs it. */
export function emitHandlerFailure(
  { events }: Pick<RuntimeContext, 'events'>,
  failure: HandlerFailure,
): void {
  if (events.observed) events.alert({ type: 'handler-failed', ...failure });
}
