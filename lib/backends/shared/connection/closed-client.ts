import { BackendError } from '../../../spi/backend-error.js';

/**
 * The non-retryable error for a client or pool that the application has closed.
 *
 * @param server such as "Redis at localhost:6379"
 * @param what the operation, such as "release lock:a"
 */
export function closedClient(server: string, what: string, cause: unknown): BackendError {
  const message = `${server} did not ${what}: the application has closed the client that the locks use. Close it in onApplicationShutdown, not before.`;
  return new BackendError(message, 'denied', { cause, code: 'BACKEND_CLIENT_CLOSED', isFinal: true });
}
