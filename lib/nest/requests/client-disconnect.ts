/** Turns an HTTP client's disconnect into an AbortSignal. */
import type { ServerResponse } from 'node:http';
import { HttpException, type ExecutionContext } from '@nestjs/common';

/** The conventional status for "client closed request". Nest does not log an HttpException as a server error. */
const CLIENT_CLOSED = 499;

/** Aborts when the HTTP client disconnects before the response is complete; undefined for other transports. */
export function disconnectSignal(context: ExecutionContext): AbortSignal | undefined {
  if (context.getType() !== 'http') return undefined;
  const reply = context.switchToHttp().getResponse<(ServerResponse & { raw?: ServerResponse }) | undefined>();
  const response = reply?.raw ?? reply;
  if (typeof response?.once !== 'function') return undefined;
  const controller = new AbortController();
  const abort = (): void => {
    if (!response.writableEnded)
      controller.abort(new HttpException('The client disconnected while waiting for a lock.', CLIENT_CLOSED));
  };
  if (response.destroyed) abort();
  else response.once('close', abort);
  return controller.signal;
}
