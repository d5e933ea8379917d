/** Sends a request to all Redlock nodes concurrently and collects their responses. */
import type { Clock } from '../../common/time/clock.js';
import type { TimeoutQueue } from '../../common/time/timeout-queue.js';
import type { StaleQueueEntries } from './stale-queue-entries.js';
import type { Quorum, Voter } from './voter.js';

export interface QuorumContext {
  readonly quorum: Quorum;
  readonly clock: Clock;
  readonly nodeTimeoutMs: number;
  readonly timeouts: TimeoutQueue;
  readonly staleEntries: StaleQueueEntries;
}

/** Single-use. The recorded responses do not change once the outcome is decided. */
export class QuorumRequest<T> {
  readonly responses: (T | undefined)[] = [];
  readonly failures: (Error | undefined)[] = [];
  /** Number of responses still awaited. */
  awaited = 0;
  /** True once all awaited nodes have responded or timed out. */
  isOver = false;
  readonly sentAtMs: number;

  constructor(readonly context: QuorumContext) {
    this.sentAtMs = context.clock.now();
  }

  count(predicate: (response: T) => boolean): number {
    let count = 0;
    for (const response of this.responses) if (response !== undefined && predicate(response)) count++;
    return count;
  }

  /**
   * Resolves as soon as the outcome is certain.
   *
   * @param send returns undefined to skip a node
   * @param evaluate returns undefined while undecided; must decide or throw once `isOver` is set
   * @param onLate receives the responses that arrive after the outcome
   * @param onLateFailure receives the failures that arrive after it
   */
  broadcast<R>(
    send: (voter: Voter, index: number) => Promise<T> | undefined,
    evaluate: (poll: this) => R | undefined,
    onLate?: (response: T, index: number) => void,
    onLateFailure?: (error: Error, index: number) => void,
  ): Promise<R> {
    const { quorum, timeouts } = this.context;
    const { voters, majority } = quorum;
    // Send first, so that the bookkeeping overlaps with the nodes' work.
    const pending = voters.map(send);
    let responsive = 0;
    for (const { isUnresponsive } of voters) if (!isUnresponsive) responsive++;
    /** Unresponsive nodes are awaited only if a majority needs them. */
    const waitsForAll = responsive < majority;
    return new Promise((resolve, reject) => {
      let isDecided = false;
      const decide = (): void => {
        if (this.awaited === 0) this.isOver = true;
        try {
          const outcome = evaluate(this);
          if (outcome === undefined) return;
          resolve(outcome);
        } catch (error) {
          const cause = error as Error;
          reject(cause);
        }
        isDecided = true;
        timeouts.delete(timeout);
      };
      const timeout = timeouts.add(() => {
        for (const [index, voter] of voters.entries()) if (pending[index]) voter.isUnresponsive = true;
        this.awaited = 0;
        decide();
      }, this.sentAtMs);
      voters.forEach((voter, index) => {
        const response = pending[index];
        if (!response) return;
        const isAwaited = waitsForAll || !voter.isUnresponsive;
        if (isAwaited) this.awaited++;
        const settle = (): void => {
          pending[index] = undefined;
          voter.isUnresponsive = false;
          if (isAwaited && !this.isOver) this.awaited--;
        };
        response.then(
          (value) => {
            settle();
            if (isDecided) return onLate?.(value, index);
            this.responses[index] = value;
            decide();
          },
          (error: Error) => {
            settle();
            if (isDecided) return onLateFailure?.(error, index);
            this.failures[index] = error;
            decide();
          },
        );
      });
      if (this.awaited === 0) decide();
    });
  }
}
