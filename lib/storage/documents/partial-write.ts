import { BackendError } from '../../spi/backend-error.js';

/** A denial promises that nothing has changed, which is false once part of a batch may have been applied. */
export function afterPartialWrite(error: unknown): unknown {
  if (!(error instanceof BackendError) || error.certainty === 'unknown') return error;
  const { message, isFinal, serverMessage, node } = error;
  return new BackendError(message, 'unknown', { cause: error, isFinal, serverMessage, node });
}
