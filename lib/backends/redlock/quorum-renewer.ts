import type { Grant, RenewOutcome } from '../../spi/lock-backend.js';
import { noQuorum } from './no-quorum.js';
import { QuorumRequest, type QuorumContext } from './quorum-request.js';
import { describeBatch } from '../redis/operations/batches.js';

/**
 * Renews leases by majority. A holder's missing votes are restored only after a majority has confirmed it without them,
 * so a lost majority is never regained.
 */
export class QuorumRenewer {
  /** For each renewal in flight, the owners that have released since it was sent. */
  private readonly inFlight = new Set<Set<string>>();

  constructor(private readonly context: QuorumContext) {}

  async renew(grants: readonly Grant[]): Promise<readonly RenewOutcome[]> {
    if (grants.length === 0) return [];
    const { quorum, clock } = this.context;
    const ended = new Set<string>();
    this.inFlight.add(ended);
    let unsettled = quorum.voters.length;
    const onSettled = (): void => {
      if (--unsettled === 0) this.inFlight.delete(ended);
    };
    const request = new QuorumRequest<readonly boolean[]>(this.context);
    let outcomes: readonly RenewOutcome[] = [];
    const restore = (response: readonly boolean[], nodeIndex: number): void => {
      const nowMs = clock.now();
      grants.forEach((grant, index) => {
        const { owner, ttlMs } = grant.claim;
        if (response[index] || outcomes[index] !== 'renewed' || ended.has(owner)) return;
        // The majority's confirmation is valid for one TTL.
        if (nowMs < request.sentAtMs + ttlMs) quorum.voters[nodeIndex]?.restore(grant);
      });
    };
    await request.broadcast(
      (voter) => {
        const response = voter.renew(grants);
        response.then(onSettled, onSettled);
        return response;
      },
      () => {
        outcomes = outcomesOf(request, grants);
        return request.isOver || !outcomes.includes('unknown') || undefined;
      },
      restore,
    );
    // Restore before returning, so that a subsequent release removes these votes too.
    request.responses.forEach((response, nodeIndex) => response && restore(response, nodeIndex));
    return outcomes;
  }

  /** Prevents renewals in flight from restoring this owner's votes. */
  end(owner: string): void {
    for (const ended of this.inFlight) ended.add(owner);
  }
}

/** @throws BackendError if no node responded */
function outcomesOf(
  request: QuorumRequest<readonly boolean[]>,
  grants: readonly Grant[],
): readonly RenewOutcome[] {
  const { voters, majority } = request.context.quorum;
  const received = request.responses.filter((response) => response !== undefined);
  if (request.isOver && received.length === 0)
    throw noQuorum(`renew ${describeBatch(grants.map(({ claim }) => claim.key))}`, request, () => 'renewed');
  return grants.map((_, index) => {
    const renewed = received.filter((response) => response[index]).length;
    if (renewed >= majority) return 'renewed';
    return renewed + voters.length - received.length < majority ? 'gone' : 'unknown';
  });
}
