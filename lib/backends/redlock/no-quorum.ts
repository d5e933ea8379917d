import { BackendError, isDenied } from '../../spi/backend-error.js';
import type { QuorumRequest } from './quorum-request.js';

/**
 * Builds the error for a missed quorum, with each node's result.
 *
 * @param what the operation, such as "acquire lock:a"
 */
export function noQuorum<T>(
  what: string,
  request: QuorumRequest<T>,
  summarize: (response: T) => string,
): BackendError {
  const { quorum, clock, nodeTimeoutMs } = request.context;
  const tookMs = Math.round(clock.now() - request.sentAtMs);
  let mayHaveExecuted = false;
  const timeoutReason =
    tookMs < nodeTimeoutMs ? 'it has been unresponsive' : `it did not respond within ${tookMs} ms`;
  const nodes = quorum.voters.map(({ name }, index) => {
    const response = request.responses[index];
    if (response !== undefined) return `${name}: ${summarize(response)}`;
    const failure = request.failures[index];
    // A late vote is withdrawn when it arrives.
    if (!failure && !request.isOver) return `${name}: response not awaited`;
    if (!isDenied(failure)) mayHaveExecuted = true;
    return `${name}: ${failure ? failure.message.replace(/\.$/, '') : timeoutReason}`;
  });
  const message = `Could not ${what}: ${quorum.majority} of ${quorum.voters.length} nodes are needed. ${nodes.join('; ')}.`;
  const final = request.failures.filter((failure) => failure instanceof BackendError && failure.isFinal);
  return new BackendError(message, mayHaveExecuted ? 'unknown' : 'denied', {
    code: 'BACKEND_NO_QUORUM',
    isFinal: quorum.voters.length - final.length < quorum.majority || undefined,
  });
}
