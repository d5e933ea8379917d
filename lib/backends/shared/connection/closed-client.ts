import { BackendError } from '../../../spi/backend-error.js';

/**
 * Whoever made the client, or the pool, has closed it, and never opens it again.
 *
 * @param server as in "Redis at localhost:6379"
 * @param what what was attempted, as in "release lock:a"
 */
export function closedClient(server: string, what: string, cause: unknown): BackendError {
  const message = `${server} did not ${what}: the application has closed the client that the locks use. Close it in onApplicationShutdown, not before.`;
  return new BackendError(message, 'denied', { cause, code: 'BACKEND_CLIENT_CLOSED', isFinal: true });
}
