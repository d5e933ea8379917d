import type { Quorum, ReleaseResponse } from './voter.js';

/**
 * Decides what the nodes' responses to a release prove. The rule and its reasons are in ADR 56.
 *
 * @param isOver true if no further response is awaited
 * @returns undefined if they prove neither
 */
export function releaseVerdict(
  responses: readonly (ReleaseResponse | undefined)[],
  { majority, voters }: Quorum,
  isOver: boolean,
): 'released' | 'gone' | undefined {
  let held = 0;
  let notHeld = 0;
  let untouched = 0;
  for (const response of responses) {
    if (response === true) held++;
    else if (response !== undefined) notHeld++;
    if (response === 'untouched') untouched++;
  }
  if (held >= majority) return 'released';
  if (notHeld > voters.length - majority) return 'gone';
  // The unresponsive nodes may have the other votes, and another holder would have needed one of these nodes.
  return isOver && held + untouched >= majority ? 'released' : undefined;
}
