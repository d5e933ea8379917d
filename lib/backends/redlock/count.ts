import type { Busy } from '../../spi/lock-backend.js';
import type { Poll } from './poll.js';
import type { Holder, Vote } from './voter.js';

/** What the votes on a claim come to. */
export type Result =
  /** `fence`: a majority has written it. */
  | { readonly kind: 'won'; readonly floor: number; readonly fence: number | undefined }
  /** Nobody has a majority: whoever wants the key tries again, after a pause of his own. */
  | { readonly kind: 'split' }
  | { readonly kind: 'busy'; readonly busy: Busy }
  | { readonly kind: 'gone' }
  /** Too few nodes have said anything. */
  | { readonly kind: 'failed' };

const SPLIT: Result = { kind: 'split' };
const GONE: Result = { kind: 'gone' };
const FAILED: Result = { kind: 'failed' };

/** Undefined as long as it can come out one way or the other. */
export function countVotes(poll: Poll<Vote>): Result | undefined {
  const { majority } = poll.assembly.panel;
  let yes = 0;
  let no = 0;
  let floor = 0;
  for (const vote of poll.answers) {
    if (vote === undefined) continue;
    if (vote.kind === 'gone') return GONE;
    if (vote.kind === 'no') no++;
    else {
      yes++;
      floor = Math.max(floor, vote.floor);
    }
  }
  if (yes >= majority) return { kind: 'won', floor, fence: writtenFence(poll) };
  const isOpen = !poll.isOver && poll.open > 0;
  if (isOpen && yes + poll.open >= majority) return undefined;
  if (yes + no >= majority) return whoHasIt(poll, majority - yes - poll.open);
  return isOpen && yes + no + poll.open >= majority ? undefined : FAILED;
}

/** The fence that a majority has for this claim: from this try, or from an earlier one whose answer was lost. */
function writtenFence(poll: Poll<Vote>): number | undefined {
  for (const vote of poll.answers) {
    if (vote?.kind !== 'yes' || vote.fence === undefined) continue;
    const alike = poll.count((other) => other.kind === 'yes' && other.fence === vote.fence);
    if (alike >= poll.assembly.panel.majority) return vote.fence;
  }
  return undefined;
}

/**
 * Who has most votes, when they may be a majority; the nodes that said nothing may have voted for him.
 *
 * @param lacking how many of those who refused have to be free before it is worth asking again. Not all: a holder that
 *   stopped in the middle of a renewal has a few votes for longer than the lock
 */
function whoHasIt(poll: Poll<Vote>, lacking: number): Result {
  const { voters, majority } = poll.assembly.panel;
  const votes = new Map<Holder, number>();
  const leftMs: number[] = [];
  let said = 0;
  for (const vote of poll.answers) {
    if (vote) said++;
    if (vote?.kind !== 'no') continue;
    votes.set(vote.holder, (votes.get(vote.holder) ?? 0) + 1);
    leftMs.push(vote.leftMs);
  }
  for (const [holder, count] of votes) {
    if (count + voters.length - said < majority || count * 2 <= said) continue;
    const expiresInMs = leftMs.sort((one, other) => one - other)[lacking - 1] ?? 0;
    return { kind: 'busy', busy: { ...(isOwner(holder) && { holder }), expiresInMs } };
  }
  return SPLIT;
}

/** A vote that is kept for somebody, or lingers, is nobody's. */
export function isOwner(holder: Holder): boolean {
  return !/^[|?]/.test(holder);
}
