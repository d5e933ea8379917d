import { LockUnavailableError } from '../../common/errors/errors.js';
import { BackendError } from '../../spi/backend-error.js';

/**
 * Sends a batch, and each of its items on its own if the batch is denied. An item that the server rejects or that cannot
 * be read then fails only its own caller. Returns what `BatcherOptions.send` does.
 */
export async function sendConfiningDenial<T, R>(
  batch: readonly T[],
  send: (items: readonly T[]) => Promise<readonly R[]>,
): Promise<readonly (R | Promise<R>)[]> {
  try {
    return await send(batch);
  } catch (error) {
    if (batch.length === 1 || !mayBeCausedByItem(error)) throw error;
    const results = batch.map(async (item) => (await send([item]))[0]!);
    // The batch stays in flight meanwhile, so that a server that denies everything gets no more requests at once.
    await Promise.allSettled(results);
    return results;
  }
}

function mayBeCausedByItem(error: unknown): boolean {
  const cause = error instanceof LockUnavailableError ? error.cause : error;
  if (!(cause instanceof BackendError)) return false;
  return cause.certainty === 'denied' && !cause.isFinal && cause.code !== 'BACKEND_UNREACHABLE';
}
