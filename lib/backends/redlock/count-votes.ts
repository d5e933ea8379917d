import type { Busy } from '../../spi/lock-backend.js';
import type { QuorumRequest } from './quorum-request.js';
import type { Holder, Vote } from './voter.js';

/** The outcome of one round of voting on a claim. */
export type VoteResult =
  /** `fence` is set if a majority has stored it. */
  | { readonly kind: 'won'; readonly floor: number; readonly fence: number | undefined }
  /** No claim has a majority; contenders retry after a random delay. */
  | { readonly kind: 'split' }
  | { readonly kind: 'busy'; readonly busy: Busy }
  | { readonly kind: 'gone' }
  /** Too few nodes responded. */
  | { readonly kind: 'failed' };

const SPLIT: VoteResult = { kind: 'split' };
const GONE: VoteResult = { kind: 'gone' };
const FAILED: VoteResult = { kind: 'failed' };

/** Returns undefined while pending votes can still change the outcome. */
export function countVotes(request: QuorumRequest<Vote>): VoteResult | undefined {
  const { majority } = request.context.quorum;
  let yes = 0;
  let no = 0;
  let floor = 0;
  for (const vote of request.responses) {
    if (vote === undefined) continue;
    if (vote.kind === 'gone') return GONE;
    if (vote.kind === 'no') no++;
    else {
      yes++;
      floor = Math.max(floor, vote.floor);
    }
  }
  if (yes >= majority) return { kind: 'won', floor, fence: writtenFence(request) };
  const isOpen = !request.isOver && request.awaited > 0;
  if (isOpen && yes + request.awaited >= majority) return undefined;
  if (yes + no >= majority) return findHolder(request, majority - yes - request.awaited);
  return isOpen && yes + no + request.awaited >= majority ? undefined : FAILED;
}

/** The token that a majority stores for this claim, possibly from an earlier attempt whose response was lost. */
function writtenFence(request: QuorumRequest<Vote>): number | undefined {
  for (const vote of request.responses) {
    if (vote?.kind !== 'yes' || vote.fence === undefined) continue;
    const matching = request.count((other) => other.kind === 'yes' && other.fence === vote.fence);
    if (matching >= request.context.quorum.majority) return vote.fence;
  }
  return undefined;
}

/**
 * Finds the owner that may have a majority, counting unresponsive nodes in its favor.
 *
 * @param lacking how many refusing nodes must become free before a retry. Not all of them: a holder that crashed during
 *   a renewal keeps a few votes for longer than the lock
 */
function findHolder(request: QuorumRequest<Vote>, lacking: number): VoteResult {
  const { voters, majority } = request.context.quorum;
  const votes = new Map<Holder, number>();
  const leftMs: number[] = [];
  let responded = 0;
  for (const vote of request.responses) {
    if (vote) responded++;
    if (vote?.kind !== 'no') continue;
    votes.set(vote.holder, (votes.get(vote.holder) ?? 0) + 1);
    leftMs.push(vote.leftMs);
  }
  for (const [holder, count] of votes) {
    if (count + voters.length - responded < majority || count * 2 <= responded) continue;
    const expiresInMs = leftMs.sort((one, other) => one - other)[lacking - 1] ?? 0;
    return { kind: 'busy', busy: { ...(isOwner(holder) && { holder }), expiresInMs } };
  }
  return SPLIT;
}

/** False for a reserved or lingering vote. */
export function isOwner(holder: Holder): boolean {
  return !/^[|?]/.test(holder);
}
