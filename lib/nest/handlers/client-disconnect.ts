/** Turns an HTTP client's disconnect into an AbortSignal. */
import { HttpException } from '@nestjs/common';
import type { HandlerCall } from './handler-call.js';
import { isClosed, onClose, rawResponseOf } from './handler-response.js';

/** The conventional status for "client closed request". Nest does not log an HttpException as a server error. */
const CLIENT_CLOSED = 499;

/** Aborts when the HTTP client disconnects before the response is complete; undefined for other transports. */
export function disconnectSignal(call: HandlerCall): AbortSignal | undefined {
  const response = rawResponseOf(call);
  if (!response) return undefined;
  const controller = new AbortController();
  const abort = (): void => {
    if (!response.writableEnded)
      controller.abort(new HttpException('The client disconnected while waiting for a lock.', CLIENT_CLOSED));
  };
  if (isClosed(response)) abort();
  else onClose(response, abort);
  return controller.signal;
}
