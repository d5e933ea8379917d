import { isAdoption } from '../../spi/adopted-grants.js';
import type { Grant, RenewOutcome } from '../../spi/lock-backend.js';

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

/**
 * Adopts the locks that this process tracks but could not confirm, because another may have adopted them since. Other
 * renewals keep their outcome, so that an earlier holder does not take a lock back.
 */
export function adoptUnconfirmed(
  checked: readonly { readonly index: number; readonly grant: Grant }[],
  outcomes: RenewOutcome[],
  adopt: (grant: Grant) => Promise<RenewOutcome>,
): Promise<unknown> {
  const adoptions = checked
    .filter(({ index, grant }) => outcomes[index] !== 'renewed' && isAdoption(grant))
    .map(async ({ index, grant }) => {
      // A failed request must not leave the `gone` of the stale state.
      outcomes[index] = 'unknown';
      outcomes[index] = await adopt(grant);
    });
  return outcomesAfter(adoptions, outcomes);
}
