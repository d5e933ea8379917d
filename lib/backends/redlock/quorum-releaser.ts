import type { Claim } from '../../spi/lock-backend.js';
import { noQuorum } from './no-quorum.js';
import { QuorumRequest, type QuorumContext } from './quorum-request.js';
import type { Voter } from './voter.js';

const isYes = (response: boolean): boolean => response;

/** Releases, abandons and evicts locks. Sends to all nodes and completes on a majority; the rest catch up later. */
export class QuorumReleaser {
  constructor(private readonly context: QuorumContext) {}

  /** @param send sends the release to a node, or returns the one already in flight */
  async release(
    { key }: Claim,
    send: (voter: Voter, index: number) => Promise<boolean> | undefined,
  ): Promise<'released' | 'gone'> {
    const { majority, voters } = this.context.quorum;
    const request = new QuorumRequest<boolean>(this.context);
    return request.broadcast(send, (responses) => {
      const held = responses.count(isYes);
      const notHeld = responses.count((response) => !response);
      if (held >= majority) return 'released';
      if (notHeld > voters.length - majority) return 'gone';
      if (!responses.isOver) return undefined;
      // The unresponsive nodes may have held the owner's other votes.
      if (held + notHeld >= majority) return 'released';
      throw noQuorum(`release ${key}`, request, describeResult);
    });
  }

  /** Makes a majority refuse the owner, so that it can never acquire the lock. */
  async abandon(claim: Claim): Promise<void> {
    const { majority } = this.context.quorum;
    const request = new QuorumRequest<boolean>(this.context);
    await request.broadcast(
      (voter) => voter.abandon(claim),
      (responses) => {
        if (responses.count(() => true) >= majority) return true;
        if (!responses.isOver) return undefined;
        throw noQuorum(`abandon ${claim.key}`, request, describeResult);
      },
    );
  }

  /** Resolves with true if the lock was held, by `owner` if that is given. */
  async evict(key: string, owner?: string): Promise<boolean> {
    const { majority } = this.context.quorum;
    const request = new QuorumRequest<boolean>(this.context);
    return request.broadcast(
      (voter) => voter.evict(key, owner),
      (responses) => {
        if (responses.count(isYes) >= majority) return true;
        if (!responses.isOver) return undefined;
        if (responses.count(() => true) >= majority) return responses.count(isYes) > 0;
        throw noQuorum(`evict ${key}`, request, describeResult);
      },
    );
  }
}

function describeResult(wasHeld: boolean): string {
  return wasHeld ? 'succeeded' : 'had nothing to do';
}
