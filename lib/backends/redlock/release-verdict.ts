/** Decides what the nodes' responses to a release prove. The rule and its reasons are in ADR 56. */
import type { Quorum, ReleaseResponse } from './voter.js';

/** A `distrusted` vote counts towards neither verdict. */
export type CountedResponse = ReleaseResponse | 'distrusted';
export type ReleaseResponses = (CountedResponse | undefined)[];

export function provesLoss(responses: ReleaseResponses, { majority, voters }: Quorum): boolean {
  return countOf(responses, false) + countOf(responses, 'untouched') > voters.length - majority;
}

/** @param isOver true if no further response is awaited */
export function provesRelease(responses: ReleaseResponses, { majority }: Quorum, isOver: boolean): boolean {
  const held = countOf(responses, true);
  // The unresponsive nodes may have the other votes, and another holder would have needed one of these nodes.
  return held >= majority || (isOver && held + countOf(responses, 'untouched') >= majority);
}

/** A node that has responded no longer has the vote, so the remaining votes cannot block the key. */
export function provesKeyFree(responses: ReleaseResponses, { majority }: Quorum): boolean {
  return responses.filter((response) => response !== undefined).length >= majority;
}

function countOf(responses: ReleaseResponses, wanted: ReleaseResponse): number {
  let count = 0;
  for (const response of responses) if (response === wanted) count++;
  return count;
}
