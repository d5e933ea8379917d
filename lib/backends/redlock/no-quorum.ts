import { BackendError } from '../../spi/backend-error.js';
import type { Poll } from './poll.js';

/**
 * Too few nodes took part: says what became of each.
 *
 * @param what that could not be done, as in "claim lock:a"
 * @param say what an answer was, in a few words
 */
export function noQuorum<T>(what: string, poll: Poll<T>, say: (answer: T) => string): BackendError {
  const { panel, clock, nodeTimeoutMs } = poll.assembly;
  const tookMs = Math.round(clock.now() - poll.sentAtMs);
  let mayBeDone = false;
  const silence =
    tookMs < nodeTimeoutMs ? 'it has been unresponsive' : `it did not respond within ${tookMs} ms`;
  const nodes = panel.voters.map(({ name }, nth) => {
    const answer = poll.answers[nth];
    if (answer !== undefined) return `${name}: ${say(answer)}`;
    const failure = poll.failures[nth];
    // what it may do yet is taken back behind it
    if (!failure && !poll.isOver) return `${name}: response not awaited`;
    if (!(failure instanceof BackendError && failure.certainty === 'denied')) mayBeDone = true;
    return `${name}: ${failure ? failure.message.replace(/\.$/, '') : silence}`;
  });
  const message = `Could not ${what}: ${panel.majority} of ${panel.voters.length} nodes are needed. ${nodes.join('; ')}.`;
  return new BackendError(message, mayBeDone ? 'unknown' : 'denied', { code: 'BACKEND_NO_QUORUM' });
}
