import type { RenewOutcome } from '../../spi/lock-backend.js';

/**
 * Awaits the requests of one renewal, which fill in `outcomes`. A failed one does not discard the outcomes of the
 * others: it is thrown only if there are none.
 */
export async function outcomesAfter(
  requests: readonly Promise<unknown>[],
  outcomes: RenewOutcome[],
): Promise<RenewOutcome[]> {
  const failure = (await Promise.allSettled(requests)).find((result) => result.status === 'rejected');
  if (failure && outcomes.every((outcome) => outcome === 'unknown')) throw failure.reason;
  return outcomes;
}
