/** Parses the reply of the `turn` procedure. */
import type { Claim } from '../../spi/lock-backend.js';
import type { CurrentHolder } from '../shared/polling/wakeup-source.js';

export interface PollReply {
  /** A digit per claim. */
  readonly positions: string;
  /** The claims that have been handed their lock. */
  readonly handoffs: readonly CurrentHolder[];
}

/** @param reply a digit per claim, which a fencing token in parentheses may follow */
export function readPoll(reply: string, claims: readonly Claim[]): PollReply {
  let positions = '';
  const handoffs: CurrentHolder[] = [];
  for (const [, digits = '', fence] of reply.matchAll(/(\d+)(?:\((\d+)\))?/g)) {
    positions += digits;
    const claim = claims[positions.length - 1];
    if (claim && fence) handoffs.push({ key: claim.key, owner: claim.owner, fence: BigInt(fence) });
  }
  return { positions, handoffs };
}
